'use strict'

const { spawn } = require('node:child_process')
const { once } = require('node:events')
const http = require('node:http')
const { createInterface } = require('node:readline')
const { json } = require('node:stream/consumers')

/** The path of the program `milepost` that the package for this platform brought. */
function program() {
  const name = `milepost-${process.platform}-${process.arch}`
  try {
    return require.resolve(`${name}/bin/milepost`)
  } catch {
    throw new Error(`the package ${name} is missing; run npm install with optional dependencies, on a platform that milepost supports`)
  }
}

function spawnServer(settings, ...flags) {
  const sets = Object.entries(settings).map(([name, value]) => `--set=${name}=${value}`)
  // In a group of its own, Ctrl-C ends the tests first, which may still need the server.
  return spawn(program(), ['test', '--until-eof', ...sets, ...flags], { stdio: ['pipe', 'pipe', 'inherit'], detached: true })
}

/** Runs a server with temporary data and a free port. */
async function start({ settings = {} } = {}) {
  const child = spawnServer(settings)
  const closed = once(child, 'close')
  const [ready] = await Promise.race([once(createInterface(child.stdout), 'line'), closed])
  if (typeof ready !== 'string') {
    throw new Error('the server did not start; standard error has the reason')
  }
  // A test that forgets to stop the server does not wait for it.
  for (const one of [child, child.stdin, child.stdout]) one.unref()
  return serverOf(ready, async () => {
    for (const one of [child, child.stdout]) one.ref()
    child.stdin.destroy()
    await closed
  })
}

/** Calls the test once under each scenario, with a new server each time, and returns the report. */
async function eachFault(test, { settings = {}, repeatWith = `node ${process.argv[1]}`, ...options } = {}) {
  const flags = Object.entries(options).map(([name, value]) => `--${name}=${value}`)
  const child = spawnServer(settings, '--each-fault', `--repeat-with=${repeatWith}`, ...flags)
  // If the sweep has ended, its output ends too.
  child.stdin.on('error', () => {})
  for await (const line of createInterface(child.stdout)) {
    if (!line.startsWith('milepost ready')) return JSON.parse(line)
    let failure = null
    try {
      await test(serverOf(line, async () => {}))
    } catch (error) {
      failure = String(error?.stack ?? error)
    }
    child.stdin.write(`${JSON.stringify(failure)}\n`)
  }
  throw new Error('the sweep did not run; standard error has the reason')
}

function serverOf(ready, stop) {
  const { listen, control } = Object.fromEntries(ready.split(' ').map(word => word.split('=')))
  return {
    bootstrapServers: listen,
    controlUrl: control,
    async fault(name, options = {}) {
      return (await post(`${control}/faults/${name}`, options)).text
    },
    async processed(group, topic, partition, offset) {
      // Clients have offsets as numbers, strings or bigints.
      await post(`${control}/processed`, { group, topic, partition, offset: Number(offset) })
    },
    verdict(options = {}) {
      return post(`${control}/verdict`, options)
    },
    async reset() {
      await post(`${control}/reset`, {})
    },
    stop
  }
}

// Neither with fetch, which tests often replace, nor with the global agent, which may use a proxy.
async function post(url, body) {
  const request = http.request(url, { method: 'POST', agent: false }).end(JSON.stringify(body))
  const [response] = await once(request, 'response')
  const answer = await json(response)
  if (response.statusCode !== 200) throw new Error(answer.error)
  return answer
}

module.exports = { eachFault, program, start }
