/* fuzz_notices.c - any bytes as the value of the internal key that holds notices. */
#include "node/engine/notices.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct notice notice;
    for (struct reader reader = reader_of(slice_of(data, size)); notices_read(&reader, &notice);) {
        CHECK(notice.database < SPACE_DATABASES);
        CHECK(notice.key.data + notice.key.size <= data + size);
        /* An event is sent only if it has a class, and a chain of events has at most two. */
        if (notices_class(notice.event) != 0) CHECK(metadata_event_name(notice.event) != NULL);
        CHECK(metadata_event_next(metadata_event_next(notice.event)) == EVENT_NONE);
    }
    return 0;
}
