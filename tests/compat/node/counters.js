// ioredis' Cluster client, as test_resharding.py describes.
const assert = require('assert');
const Redis = require('ioredis5');

async function main() {
  const client = new Redis.Cluster(process.env.CLUSTER_PORTS.split(',').map((port) => ({ host: '127.0.0.1', port })));
  for (let round = 1; ; round++) {
    for (let key = 0; key < 16; key++) {
      assert.strictEqual(await client.incr(`ioredis:${key}`), round);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    console.log(`round ${round}`);
  }
}

main();
