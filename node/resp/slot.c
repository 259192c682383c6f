#include "node/resp/slot.h"

#include "node/resp/slot_inner.h"

FLATTEN uint32_t slot_of_key(struct slice key)
{
    return slot_crc16(slot_hashed_part(key)) % SLOT_COUNT;
}
