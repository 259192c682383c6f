#include "client/kvctl/backup/archive_retry.h"

#include <inttypes.h>

#define DELAY_MIN_MS 200
#define REMINDER_MS 60000

void archive_retry_note(struct archive_retry *retry, const struct ctl *ctl, enum err err)
{
    struct ctl_progress none = {0};
    const int64_t now_ms = ctl_now_ms();
    if (err == OK) {
        if (retry->failed_ms != 0)
            ctl_note(ctl, &none, "%s resumed after %" PRId64 " s", retry->activity,
                     (now_ms - retry->failed_ms + 999) / 1000);
        retry->failed_ms = 0;
        return;
    }
    if (retry->failed_ms == 0 || now_ms - retry->logged_ms >= REMINDER_MS) {
        ctl_note(ctl, &none, "%s failed, retrying: %s", retry->activity, retry->message);
        retry->logged_ms = now_ms;
    }
    if (retry->failed_ms == 0) retry->failed_ms = now_ms;
    const int64_t delay_ms = DELAY_MIN_MS + (now_ms - retry->failed_ms) / 4;
    retry->next_ms = now_ms + (delay_ms < retry->delay_max_ms ? delay_ms : retry->delay_max_ms);
}
