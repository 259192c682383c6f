// The table of databases: usage, budget and eviction policy.

import { byId, copyOf, setCells, setList, setText } from "./dom.js";
import { bytes, count, percent } from "./units.js";

function showDatabase(row, database) {
  const budget = database.max_bytes;
  const texts = [
    `db${database.db}`,
    count(database.keys),
    bytes(database.bytes),
    budget > 0 ? `${percent((100 * database.bytes) / budget)} of ${bytes(budget)}` : "none",
    database.policy,
  ];
  setCells(row, texts);
}

// The table is hidden while it would only repeat the totals.
export function showDatabases({ databases = [], maxmemory }) {
  const isNotable = (database) => database.db !== 0 || database.max_bytes > 0 || database.policy !== "noeviction";
  const total = databases.reduce((sum, database) => sum + database.bytes, 0);
  const isShown = maxmemory > 0 || databases.some(isNotable);
  byId("usage").hidden = !isShown;
  setText(byId("maxmemory"), maxmemory > 0 ? `${percent((100 * total) / maxmemory)} of maxmemory (${bytes(maxmemory)})` : "");
  setList(byId("databases"), isShown ? databases : [], (database) => database.db, () => copyOf("database"), showDatabase);
}
