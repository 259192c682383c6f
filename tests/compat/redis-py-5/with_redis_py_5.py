"""The search commands of redis-py 5."""

import redis
from redis.commands.search.aggregation import AggregateRequest
from redis.commands.search.field import GeoField, NumericField, TagField, TextField
from redis.commands.search.indexDefinition import IndexDefinition
from redis.commands.search.query import GeoFilter, NumericFilter, Query

FILMS = {"film:1": {"title": "Star Wars", "year": 1977, "genre": "space", "place": "-0.27,51.66"},
         "film:2": {"title": "War and Peace", "year": 1966, "genre": "drama", "place": "37.62,55.75"},
         "film:3": {"title": "Alien", "year": 1979, "genre": "space", "place": "-0.46,51.41"}}


def indexed(url):
    client = redis.Redis.from_url(url, decode_responses=True)
    for key, film in FILMS.items():
        client.hset(key, mapping=film)
    client.ft("films").create_index([TextField("title"), NumericField("year"), GeoField("place")],
                                    definition=IndexDefinition(prefix=["film:"], language="english"))
    return client, client.ft("films")


def expect(index, query, *numbers):
    keys = sorted(document.id for document in index.search(query).docs)
    assert keys == [f"film:{number}" for number in numbers], keys


def scenario_queries(url):
    _, films = indexed(url)
    expect(films, "war", 1, 2)
    expect(films, Query("war").verbatim(), 2)
    expect(films, "%alian%", 3)
    expect(films, Query("war").add_filter(NumericFilter("year", 1970, NumericFilter.INF)), 1)
    expect(films, Query("*").add_filter(GeoFilter("place", -0.12, 51.5, 50)), 1, 3)
    assert films.info()["num_docs"] == 3


def scenario_cursor(url):
    _, films = indexed(url)
    first = films.aggregate(AggregateRequest("*").load("@year").sort_by("@year").cursor(count=2, max_idle=60))
    rows = first.rows
    last = films.aggregate(first.cursor)
    assert (rows, last.rows, last.cursor.cid) == ([["year", "1966"], ["year", "1977"]], [["year", "1979"]], 0)


def scenario_migration(url):
    client, films = indexed(url)
    films.aliasadd("current")
    films.alter_schema_add(TagField("genre"))
    expect(client.ft("current"), "@genre:{space}", 1, 3)
    assert sorted(films.tagvals("genre")) == ["drama", "space"]

    client.ft("next").create_index([TextField("genre")])
    client.ft("next").aliasupdate("current")
    films.dropindex()
    expect(client.ft("current"), "drama", 2)
    client.ft("current").dropindex(delete_documents=True)
    assert client.dbsize() == 0
