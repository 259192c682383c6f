/* cmd_expiry.h - parses the expiry arguments for keys and fields. */
#ifndef KV_COMMANDS_DATA_CMD_EXPIRY_H
#define KV_COMMANDS_DATA_CMD_EXPIRY_H

#include "node/engine/eval.h"

/* Seconds or milliseconds, from now or since the epoch. */
enum expiry_kind { EXPIRY_NONE, EXPIRY_EX, EXPIRY_PX, EXPIRY_EXAT, EXPIRY_PXAT };

enum expiry_kind cmd_expiry_named(struct slice word);
/* Parses argument @at as an expiry (storage/format/moment.h). Replies with an error and returns false if it is not an
 * integer, is below @min, or is later than Unix time @max_ms. */
bool cmd_expiry_read(struct eval *eval, uint32_t at, enum expiry_kind kind, int64_t min,
                     int64_t max_ms, uint64_t *expiry_ms);

/* Returns one bit for NX, XX, GT or LT, or 0 if @word is none of them. */
uint32_t cmd_expiry_condition(struct slice word);
/* Returns whether @conditions allow the expiry @wanted to replace @current. */
bool cmd_expiry_allows(const struct eval *eval, uint32_t conditions, uint64_t current,
                       uint64_t wanted);

#endif
