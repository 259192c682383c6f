#include "tests/test.h"

#include <stdio.h>

#include "node/metadata/bootstrap/listed.h"
#include "node/replication/log_backoff.h"

static char message[512];

static struct config config_of(const char *cluster)
{
    struct config config;
    char reason[CONFIG_MESSAGE_SIZE];
    config_defaults(&config, "node1");
    EXPECT_EQ(config_set(&config, "name", "node1", reason), OK);
    EXPECT_EQ(config_set(&config, "peer", "10.0.0.1:7379", reason), OK);
    EXPECT_EQ(config_set(&config, "cluster", cluster, reason), OK);
    EXPECT_EQ(config_finish(&config, reason), OK);
    return config;
}

static struct identity identity_of(const struct config *config)
{
    struct identity identity;
    EXPECT_EQ(identity_make(config, 0, 1, &identity, message), OK);
    return identity;
}

TEST(listed, same_names_fit_whatever_their_order_and_addresses)
{
    const struct config first = config_of("node1=10.0.0.1:7379,node2=10.0.0.2:7379");
    const struct config later = config_of("node2=db2:7000,node1=db1:7379");
    const struct identity identity = identity_of(&first);
    EXPECT_EQ(listed_check(&later, &identity, message), OK);
    EXPECT_TRUE(strcmp(listed_find(&later, "node2"), "db2:7000") == 0);
    const struct config none = {0};
    EXPECT_EQ(listed_check(&none, &identity, message), OK);
    EXPECT_TRUE(listed_find(&none, "node2") == NULL);
}

TEST(listed, other_names_are_refused_with_both_lists)
{
    const struct config first = config_of("node1=a:1,node2=b:1");
    const struct config later = config_of("node1=a:1,node3=c:1");
    const struct identity identity = identity_of(&first);
    EXPECT_EQ(listed_check(&later, &identity, message), ERR_INVALID);
    EXPECT_TRUE(strstr(message, "lists node1, node3,") != NULL);
    EXPECT_TRUE(strstr(message, "began with node1, node2:") != NULL);
}

TEST(listed, node_that_was_alone_is_refused_unless_it_was_recovered_alone)
{
    const struct config alone = config_of("node1=a:1");
    const struct config later = config_of("node1=a:1,node3=c:1");
    struct identity identity = identity_of(&alone);
    EXPECT_EQ(listed_check(&later, &identity, message), ERR_INVALID);
    EXPECT_TRUE(strstr(message, "created by node1 alone") != NULL);
    EXPECT_FALSE(listed_names_former_peers(&later, &identity));
    identity.cluster_id++;
    EXPECT_EQ(listed_check(&later, &identity, message), OK);
    EXPECT_TRUE(listed_names_former_peers(&later, &identity));
}

TEST(listed, listener_is_elsewhere_when_port_or_number_differ)
{
    struct config config = config_of("node1=db1:7379,node2=db2:7379");
    char text[ADDRESS_SIZE_MAX + 1];
    EXPECT_FALSE(listed_elsewhere(&config, "db1:7379"));
    EXPECT_FALSE(listed_elsewhere(&config, "10.0.0.1:7379"));
    EXPECT_TRUE(listed_elsewhere(&config, "db1:7380"));
    EXPECT_TRUE(listed_elsewhere(&config, "10.0.0.2:7379"));
    EXPECT_TRUE(config_parse_address(":7000", &config.peer));
    EXPECT_FALSE(listed_elsewhere(&config, "10.0.0.2:7000"));
    listed_own_address(&config, "[fd00::1]:7379", text, sizeof text);
    EXPECT_TRUE(strcmp(text, "[fd00::1]:7000") == 0);
    /* Who says where it is reached knows of a mapped port. */
    config.peer_advertised = true;
    EXPECT_FALSE(listed_elsewhere(&config, "db1:7379"));
}

TEST(log_backoff, gaps_grow_up_to_the_last)
{
    struct log_backoff log_backoff = {0};
    uint32_t count = 0;
    for (uint64_t now = 1000; now < 101000; now += 100)
        count += log_backoff_due(&log_backoff, now, 1000, 10000);
    /* After 0, 1, 3, 7 and 15 s, then every 10 s. */
    EXPECT_EQ(count, 5 + 8);
}
