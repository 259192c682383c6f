// ioredis' Cluster client, as test_every_master.py describes.
const readline = require('readline');
const Redis = require('ioredis5');

async function main() {
  const client = new Redis.Cluster(process.env.CLUSTER_PORTS.split(',').map((port) => ({ host: '127.0.0.1', port })));
  await new Promise((resolve) => client.once('ready', resolve));
  const sum = async (action) => {
    const results = await Promise.allSettled(client.nodes('master').map(action));
    const failed = results.find((result) => result.status === 'rejected');
    if (failed) throw failed.reason;
    return results.reduce((total, result) => total + result.value, 0);
  };
  let events = 0;
  const actions = {
    scan: () => sum(async (node) => {
      let count = 0;
      for await (const keys of node.scanStream({ count: 20 })) count += keys.length;
      return count;
    }),
    keys: () => sum(async (node) => (await node.keys('*')).length),
    dbsize: () => sum((node) => node.dbsize()),
    script: () => sum((node) => node.eval("return #redis.call('KEYS', '*')", 0)),
    flush: () => sum((node) => node.flushdb().then(() => 0)),
    subscribe: () => sum((node) => node.duplicate().on('message', () => events++).subscribe('__keyevent@0__:set').then(() => 0)),
    events: () => events,
    reload: () => new Promise((resolve) => client.refreshSlotsCache(() => resolve(0))),
  };
  for await (const line of readline.createInterface({ input: process.stdin })) {
    try {
      console.log(String(await actions[line]()));
    } catch (error) {
      console.log(error.message);
    }
  }
  process.exit(0);
}

main();
