// Three Socket.IO servers, one on each port of $PORTS, with two clients each. The argument names the adapter.
'use strict';
const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const { once } = require('node:events');
const http = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const { isDeepStrictEqual } = require('node:util');
const { createAdapter, createShardedAdapter } = require('@socket.io/redis-adapter');
const { createAdapter: createStreamsAdapter } = require('@socket.io/redis-streams-adapter');
const { createClient, createCluster } = require('redis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

const adapters = {
  pubsub: async (redis) => createAdapter(redis, await redis.duplicate().connect()),
  sharded: async (redis) => createShardedAdapter(redis, await redis.duplicate().connect()),
  streams: async (redis) => createStreamsAdapter(redis),
};
const ports = (process.env.CLUSTER_PORTS ?? process.env.PORTS).split(',');

async function start(port, number) {
  const url = `redis://127.0.0.1:${port}`;
  const redis = await (process.env.CLUSTER_PORTS ? createCluster({ rootNodes: [{ url }] }) : createClient({ url })).connect();
  const listener = http.createServer();
  const server = new Server(listener, { adapter: await adapters[process.argv[2]](redis) });
  server.on('who', (reply) => reply(number));
  server.on('connection', (socket) => socket.join(socket.handshake.auth.room));
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  const clients = await Promise.all(['red', 'blue'].map(async (room) => {
    const client = connect(`http://127.0.0.1:${listener.address().port}`, { auth: { room }, forceNew: true });
    const seen = { room, probes: new Set(), news: [] };
    client.on('probe', (from) => seen.probes.add(from));
    client.on('news', (item) => seen.news.push(item));
    client.on('name', (reply) => reply(client.id));
    await once(client, 'connect');
    return { id: client.id, ...seen };
  }));
  return { server, clients };
}

async function main() {
  const sites = await Promise.all(ports.map(start));
  const servers = sites.map((site) => site.server);
  const clients = sites.flatMap((site) => site.clients);
  const ids = (sockets) => sockets.map((socket) => socket.id).sort();
  const red = clients.filter((client) => client.room === 'red');

  // The adapters subscribe in the background and do not report when they are ready.
  while (clients.some((client) => client.probes.size < servers.length)) {
    servers.forEach((server, number) => ['red', 'blue'].forEach((room) => server.to(room).emit('probe', number)));
    await sleep(100);
  }

  // Emits the items, which must reach these clients once and in order, and no others.
  async function broadcast(target, audience, items) {
    items.forEach((item) => target.emit('news', item));
    while (audience.some((client) => client.news.length < items.length)) await sleep(10);
    for (const client of clients) {
      const news = client.news.splice(0);
      assert.ok(isDeepStrictEqual(news, audience.includes(client) ? items : []), `${news.length} items, or wrong ones`);
    }
  }

  for (const [number, server] of servers.entries()) {
    assert.deepEqual(ids(await server.fetchSockets()), ids(clients));
    assert.deepEqual(ids(await server.in('red').fetchSockets()), ids(red));
    assert.deepEqual((await server.serverSideEmitWithAck('who')).sort(), [...servers.keys()].filter((n) => n !== number));
    assert.deepEqual((await server.timeout(30000).emitWithAck('name')).sort(), ids(clients));
    await broadcast(server.to('red'), red, [...Array(100).keys()]);
    await broadcast(server, clients, ['before', randomBytes(300000).toString('base64'), randomBytes(300000), 'after']);
  }
  await broadcast(servers[0].to('red'), red, [randomBytes(3750000).toString('base64')]);

  // Requests stop waiting for a server that has left.
  await servers[2].close();
  while ((await servers[0].of('/').adapter.serverCount()) !== 2) await sleep(20);
  assert.deepEqual(ids(await servers[0].fetchSockets()), ids([...sites[0].clients, ...sites[1].clients]));
  console.log('ok');
  process.exit(0);
}

main();
