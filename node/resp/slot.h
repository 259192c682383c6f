/* slot.h - the hash slot of a key, as Redis Cluster numbers them.
 *
 * Source: the Redis cluster specification (https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/):
 * CRC-16/XMODEM of the key modulo 16384. When the key holds "{tag}" with a tag that is not empty only the
 * tag counts, so that keys with the same tag share a slot.
 *
 * This is the slot that Redis clients compute. It does not say which shard has a key: slot_rules_place() does. No
 * header of the server includes this one, so that code has to choose it deliberately. */
#ifndef KV_RESP_SLOT_H
#define KV_RESP_SLOT_H

#include "node/resp/slot_rules.h"

uint32_t slot_of_key(struct slice key); /* below SLOT_COUNT */

#endif
