// Usage: node driver.js MODULE SCENARIO URL. A scenario asserts its results.
import { createClient } from "redis";

const [module, scenario, url] = process.argv.slice(2);
// The libraries only log some errors of the server.
console.error = (...parts) => {
  throw new Error(parts.join(" "));
};
const client = await createClient({ url }).connect();
await (await import(`./${module}.js`))[scenario](client);
await client.quit();
