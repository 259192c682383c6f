// The steps of test_bad_day.py for BullMQ, in $DATABASE (default 7) or in Cluster mode.
'use strict';
const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, QueueEvents, Worker } = require('bullmq');
const Redis = require('ioredis');

const { CLUSTER_PORTS, DATABASE = 7, PORT, RUNS, STALLED_MS } = process.env;
const address = (port) => ({ host: '127.0.0.1', port: Number(port) });
const connect = () => new Redis.Cluster(CLUSTER_PORTS.split(',').map(address));
const options = CLUSTER_PORTS ? { connection: connect(), prefix: '{bull}' } : { connection: { ...address(PORT), db: Number(DATABASE) } };
const BATCH = 1000;
const KEPT = 100;

async function perform({ data: { n, text } }) {
  fs.appendFileSync(RUNS, `${n}\n`);
  while (fs.existsSync(`${RUNS}.${n}`)) await sleep(20);
  return text?.toUpperCase();
}

// A job's ID contains its number, so that `queued` does not have to fetch every job.
const job = (n, opts, text) => ({ name: 'note', data: { n, text }, opts: { jobId: `n${n}`, ...opts } });

async function result(queue, { name, data, opts }) {
  const [newest] = await plain().xrevrange(queue.toKey('events'), '+', '-', 'COUNT', 1);
  const events = new QueueEvents('jobs', { ...options, lastEventId: newest?.[0] ?? '0-0' });
  return (await queue.add(name, data, opts)).waitUntilFinished(events);
}

const plain = () => (CLUSTER_PORTS ? options.connection : new Redis(options.connection));

const steps = {
  async submit(queue, first, count, delay) {
    for (let done = 0; done < count; done += BATCH) {
      const length = Math.min(BATCH, count - done);
      await queue.addBulk(Array.from({ length }, (_, i) => job(first + done + i, { delay: 1000 * delay })));
    }
  },
  async queued(queue) {
    const ids = await queue.getRanges(['waiting', 'delayed', 'active', 'failed'], 0, -1);
    console.log(ids.map((id) => id.slice(1)).join('\n'));
  },
  // Files the waiting jobs as completed, which is much faster than executing them.
  async retire(queue, count) {
    assert.equal(await queue.getDelayedCount(), 0, 'the worker has promoted every due job');
    const redis = plain();
    for (let ids; (ids = await redis.rpop(queue.toKey('wait'), BATCH)); ) {
      await redis.zadd(queue.toKey('completed'), ids.flatMap((id) => [Date.now(), id]));
    }
    assert.equal(await queue.getCompletedCount(), count);
  },
  // The script that completes this job also removes the others. If it failed, the job would be retried.
  async trim(queue, count) {
    await result(queue, job(count, { attempts: 3, removeOnComplete: { count: KEPT } }));
    assert.equal(await queue.getCompletedCount(), KEPT);
    const masters = CLUSTER_PORTS ? plain().nodes('master') : [plain()];
    assert.equal((await Promise.all(masters.map((master) => master.keys(queue.toKey('n*'))))).flat().length, KEPT);
  },
  async large(queue, size) {
    const text = randomBytes(size).toString('base64').slice(0, size);
    assert.ok((await result(queue, job(0, {}, text))) === text.toUpperCase(), 'the result is intact');
  },
};

const [step, ...numbers] = process.argv.slice(2);
if (step === 'work') {
  // By default, a job whose delivery was lost with a connection waits for up to a minute.
  const recovery = STALLED_MS && { lockDuration: Number(STALLED_MS), stalledInterval: Number(STALLED_MS), maxStalledCount: 1000 };
  const worker = new Worker('jobs', perform, { ...options, ...recovery, concurrency: 8 });
  worker.on('error', console.error);
  process.on('SIGTERM', () => worker.close().then(() => process.exit(0)));
} else {
  steps[step](new Queue('jobs', options), ...numbers.map(Number)).then(() => process.stdout.write('ok\n', () => process.exit(0)));
}
