"""redis-om's models, which use RESP3 and send no DIALECT."""

from common import equal
from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator, get_redis_connection


def names(query):
    return [person.name for person in query.sort_by("age").all()]


def query_people(model, connection, **more):
    """Saves three people and checks the queries that both kinds of model support."""
    Migrator(conn=connection).run()
    people = [model(name=name, age=age, bio=bio, **{field: values[at] for field, values in more.items()}).save()
              for at, (name, age, bio) in enumerate([("Ann B", 31, "drinks green tea"), ("Bob", 9, "drinks milk"),
                                                     ("Cy", 54, "grows tea")])]
    equal(model.get(people[0].pk), people[0])
    equal(sorted(model.all_pks()), sorted(person.pk for person in people))
    equal(model.find(model.name == "Ann B").all(), people[:1])
    equal(names(model.find(model.age >= 10)), ["Ann B", "Cy"])
    equal(names(model.find(model.bio % "tea")), ["Ann B", "Cy"])
    equal(names(model.find((model.name << ["Bob", "Dee"]) | ~(model.age == 31))), ["Bob", "Cy"])
    equal([person.age for person in model.find().sort_by("-age").page(offset=1, limit=2)], [31, 9])
    equal(model.find(model.age < 40).count(), 2)
    people[1].update(age=60)
    equal(names(model.find()), ["Ann B", "Cy", "Bob"])
    model.find(model.name == "Cy").delete()
    equal(names(model.find()), ["Ann B", "Bob"])


def scenario_hash_model(url):
    connection = get_redis_connection(url=url)

    class Person(HashModel, index=True):
        name: str = Field(index=True)
        age: int = Field(index=True, sortable=True)
        bio: str = Field(index=True, full_text_search=True)

        class Meta:
            database = connection

    query_people(Person, connection)


def scenario_json_model(url):
    connection = get_redis_connection(url=url)

    class Address(EmbeddedJsonModel, index=True):
        city: str = Field(index=True)

        class Meta:
            database = connection
            embedded = True

    class Customer(JsonModel, index=True):
        name: str = Field(index=True)
        age: int = Field(index=True, sortable=True)
        bio: str = Field(index=True, full_text_search=True)
        skills: list[str] = Field(index=True)
        address: Address

        class Meta:
            database = connection

    query_people(Customer, connection, skills=[["c", "go"], ["go"], []],
                 address=[Address(city=city) for city in ("Oslo", "Rome", "Oslo")])
    equal(names(Customer.find(Customer.address.city == "Oslo")), ["Ann B"])
    equal(names(Customer.find(Customer.skills << ["go"])), ["Ann B", "Bob"])
    equal(names(Customer.find(Customer.skills << ["c"])), ["Ann B"])
