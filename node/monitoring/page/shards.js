// The table of shards, which only a sharded cluster has.

import { byId, copyOf, setList, setText } from "./dom.js";
import { bytes, count } from "./units.js";

function showShard(row, shard) {
  const texts = [
    String(shard.id),
    shard.leader ?? "none",
    `${count(shard.in_sync)} of ${count(shard.voters)}`,
    count(shard.keys),
    bytes(shard.bytes),
    count(shard.reads_s),
    count(shard.writes_s),
  ];
  texts.forEach((text, at) => setText(row.children[at], text));
}

export function showShards({ shards = [], migration }) {
  byId("sharding").hidden = shards.length === 0;
  setText(byId("migration"), migration ?? "");
  setList(byId("shards"), shards, (shard) => shard.id, () => copyOf("shard"), showShard);
}
