"""langchain-community's chat history."""

from common import equal
from langchain_community.chat_message_histories import RedisChatMessageHistory


def scenario_chat_history(url):
    writer, reader = (RedisChatMessageHistory("user-1", url=url, ttl=600) for _ in range(2))
    writer.add_user_message("where is my parcel")
    writer.add_ai_message("it arrives tomorrow")
    equal([(message.type, message.content) for message in reader.messages],
          [("human", "where is my parcel"), ("ai", "it arrives tomorrow")])
    writer.clear()
    equal(reader.messages, [])
