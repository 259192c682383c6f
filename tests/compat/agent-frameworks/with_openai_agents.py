"""The session memory of OpenAI's Agents SDK."""

from agents.extensions.memory import RedisSession
from common import equal


async def scenario_session(url):
    items = [{"role": role, "content": f"message {at}"} for at, role in enumerate(["user", "assistant", "user"])]
    writer, reader, other = (RedisSession.from_url(name, url=url, ttl=600) for name in ("s-1", "s-1", "s-2"))
    await writer.add_items(items)
    equal(await reader.get_items(), items)
    equal(await reader.get_items(limit=2), items[1:])
    equal(await other.get_items(), [])
    equal(await reader.pop_item(), items[2])
    equal(await writer.get_items(), items[:2])
    await writer.clear_session()
    equal(await reader.get_items(), [])
    for session in (writer, reader, other):
        await session.close()
