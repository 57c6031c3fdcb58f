// A producer and a group consumer of KafkaJS. harness/steady.py describes the arguments and the output.

import { setTimeout as sleep } from 'node:timers/promises'
import kafkajs from 'kafkajs'

const PAUSE_MS = 50
// The work on each batch. So an outage always finds the consumer with offsets to commit.
const WORK_MS = 500

const [bootstrap, topic] = process.argv.slice(-2)
const settings = process.argv.slice(2, -2).map(setting => setting.split('='))
const retry = Object.fromEntries(settings.map(([name, value]) => [name, Number(value)]))
const client = new kafkajs.Kafka({ brokers: bootstrap.split(','), logLevel: kafkajs.logLevel.NOTHING })

async function produce() {
  const producer = client.producer({ retry })
  await producer.connect()
  for (;;) {
    const value = String(Date.now())
    try {
      await producer.send({ topic, messages: [{ value }] })
      console.log('produced', value)
    } catch (error) {
      console.log('failed', String(error))
    }
    await sleep(PAUSE_MS)
  }
}

async function consume() {
  const consumer = client.consumer({ groupId: topic, retry })
  consumer.on(consumer.events.CRASH, () => console.log('crashed', topic))
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({
    /** @param {{ batch: { messages: { value: unknown }[] } }} payload */
    eachBatch: async ({ batch }) => {
      for (const message of batch.messages) console.log('consumed', String(message.value))
      await sleep(WORK_MS)
    }
  })
}

await Promise.all([produce(), consume()])
