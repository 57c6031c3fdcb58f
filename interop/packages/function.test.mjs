// What the examples of the npm package do not show. `stories/test_packages.py` runs it with the installed package.

import assert from 'node:assert'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { eachFault, program, start } from 'milepost'

test('a reset removes the data and keeps the settings', async () => {
  const server = await start({ settings: { 'num.partitions': 3 } })
  const command = (...words) => execFileSync(program(), [...words, '--bootstrap', server.bootstrapServers, '--timeout', '180s'])
  for (const topic of ['before', 'after']) {
    command('topic', 'create', topic)
    assert.equal(command('topic', 'list', '--no-headers').toString(), `${topic}  3\n`)
    await server.reset()
  }
  await server.stop()
  await server.stop()
})

test('a refusal has its reason, and a forgotten server does not keep the process', async () => {
  const server = await start()
  await assert.rejects(server.fault('rebalance', { group: 'absent' }), /absent/)
  await assert.rejects(start({ settings: { 'num.partitions': 'many' } }), /did not start/)
})

test('a sweep without reports fails, and shows them in JavaScript', async () => {
  const consume = server => {
    const command = (...words) => execFileSync(program(), [...words, '--bootstrap', server.bootstrapServers, '--timeout', '180s'], { input: 'order' })
    command('topic', 'create', 't')
    command('produce', 't')
    command('consume', 't', '--group', 'billing', '--from', 'earliest', '--count', '1')
  }
  const report = await eachFault(consume)
  assert(!report.passed && report.text.includes('await server.processed("billing", topic, partition, offset)\n'), report.text)
  assert((await eachFault(consume, { allow: ['no_reports'], scenario: ['no-fault'] })).passed)
})

test('a sweep reports the exception of a test, and refuses an unknown scenario', async () => {
  const report = await eachFault(() => { throw new Error('no orders') })
  assert(!report.passed && report.text.includes('no orders'), report.text)
  await assert.rejects(eachFault(() => {}, { scenario: ['none'] }), /did not run/)
})
