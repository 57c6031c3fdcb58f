export interface Options {
  /** Settings of the server by their Kafka names, such as `{ 'num.partitions': 3 }`. */
  settings?: Record<string, string | number | boolean>
}

type Write = 'commit' | 'produce' | 'end-transaction'

/** The faults, each with its options. */
export interface Faults {
  'rebalance': { group: string }
  'remove-member': { group: string, member?: string }
  'refuse-commits': { group?: string, count?: number, error?: string }
  'refuse-produce': { topic?: string, count?: number, error?: string }
  'delay-commits': { group?: string, count?: number, ms: number }
  'delay-reports': { group?: string, count?: number, ms: number }
  'move-coordinator': Record<string, never>
  'lose-answer': { group?: string, count?: number, request?: Write }
  'expire-group': { group: string }
  'advance-clock': { ms: number }
  'crash': { group?: string, down_ms?: number, before?: Write, after?: Write }
  'truncate-log': { topic: string, partition: number, offset: number }
}

export interface VerdictOptions {
  /** Judge only this group. */
  group?: string
  /** Wait at most this long for the consumers to finish. */
  wait_ms?: number
  /** Kinds of findings that do not fail the verdict. */
  allow?: string[]
  /** Kinds of findings that also fail it, such as `processed_twice`. */
  forbid?: string[]
}

export interface Finding {
  kind: string
  fails: boolean
  group: string | null
  topic: string | null
  partition: number | null
  count: number
  offsets: [first: number, last: number][]
  text: string
  /** Its cause, if the evidence shows one, such as `one_too_low`. */
  mistake: string | null
  /** For a failing partition: its clients, and its last fetches, reports and commits. */
  trail: string[]
}

export interface Verdict {
  passed: boolean
  /** Whether all records are consumed and committed, and all requested rebalances are over. */
  finished: boolean
  /** The verdict in words. */
  text: string
  findings: Finding[]
  groups: { group: string, delivered: number, processed: number | null }[]
  faults: { fault: string, hits: number }[]
}

export interface Server {
  /** The address for clients, `HOST:PORT`. It never changes. */
  readonly bootstrapServers: string
  /** The address for faults and verdicts, which other processes expect in `MILEPOST_CONTROL`. */
  readonly controlUrl: string
  /** Causes a fault, and returns its description. */
  fault<Name extends keyof Faults>(name: Name, options?: Faults[Name]): Promise<string>
  /** Reports a processed record. Await it after the work and before the commit. */
  processed(group: string, topic: string, partition: number, offset: number | string | bigint): Promise<void>
  /** Judges the consumers: `assert(verdict.passed, verdict.text)`. */
  verdict(options?: VerdictOptions): Promise<Verdict>
  /** Removes all data, faults and observations. Disconnect clients first. */
  reset(): Promise<void>
  /** Ends the server and removes its data. */
  stop(): Promise<void>
}

/** Starts a server with temporary data and a free port. It ends with this process, even if that is killed. */
export function start(options?: Options): Promise<Server>

export interface SweepOptions extends Options {
  /** A shell command that runs the consumer, so that the sweep can stop it and kill it. The test then only writes the records. */
  consumer?: string
  /** Run only these scenarios, such as `slow-record`. */
  scenario?: string[]
  /** Run these scenarios too: `second-member`, `gaps`, `new-leader`, `truncated-log`. */
  also?: string[]
  /** Disturb and judge only this group. */
  group?: string
  /** Kinds of findings that do not fail a run. */
  allow?: string[]
  /** Kinds of findings that also fail it. */
  forbid?: string[]
  /** The shell command that starts this test, for the lines that repeat a failure. */
  repeatWith?: string
}

export interface Report {
  passed: boolean
  /** The table of the mistakes, and the failures. */
  text: string
  mistakes: { mistake: string, status: 'found' | 'not_found' | 'not_judged', detail: string }[]
  runs: { scenario: string, passed: boolean, error: string | null, obstacle: string | null, verdict: Verdict, repeat: string, consumer_output: string | null }[]
}

/**
 * Calls the test once under each scenario, with a new server each time: `assert(report.passed, report.text)`. The test writes some
 * dozens of records, reports each with `processed`, and runs its consumer until the verdict is finished. An exception fails its run.
 */
export function eachFault(test: (server: Server) => unknown, options?: SweepOptions): Promise<Report>

/** The path of the program `milepost`. */
export function program(): string
