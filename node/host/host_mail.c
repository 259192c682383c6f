#include "node/host/host_mail.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "storage/base/check.h"
#include "storage/base/limits.h"

#define KEEP_SIZE (256u * KIB) /* A buffer beyond this is given back */
#define USE_FACTOR 16u         /* when a batch has used less than this part of it. */

static void on_rung(uv_poll_t *poll, int status, int events)
{
    const struct host_bell *bell = poll->data;
    eventfd_t count;
    (void)status;
    (void)events;
    (void)eventfd_read(bell->file, &count); /* It is silent afterwards in any case. */
}

int host_bell_open(struct host_bell *bell, uv_loop_t *loop)
{
    bell->file = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (bell->file < 0) return uv_translate_sys_error(errno);
    const int code = uv_poll_init(loop, &bell->poll, bell->file);
    if (code != 0) {
        (void)close(bell->file);
        return code;
    }
    bell->poll.data = bell;
    CHECK(uv_poll_start(&bell->poll, UV_READABLE, on_rung) == 0);
    return 0;
}

void host_bell_close(struct host_bell *bell)
{
    uv_close((uv_handle_t *)&bell->poll, NULL);
    (void)close(bell->file);
}

void host_mail_init(struct host_mail *mail, struct host_bell *bell)
{
    *mail = (struct host_mail){.bell = bell};
    CHECK(uv_mutex_init(&mail->mutex) == 0);
}

void host_mail_close(struct host_mail *mail)
{
    buf_close(&mail->written);
    buf_close(&mail->posted);
    buf_close(&mail->taken);
    uv_mutex_destroy(&mail->mutex);
}

static void exchange(struct buf *a, struct buf *b)
{
    const struct buf was = *a;
    *a = *b;
    *b = was;
}

void host_mail_write(struct host_mail *mail, struct host_letter letter)
{
    uint8_t *at = buf_extend(&mail->written, sizeof letter + letter.bytes.size + letter.note.size);
    memcpy(at, &letter, sizeof letter);
    at += sizeof letter;
    if (letter.bytes.size > 0) memcpy(at, letter.bytes.data, letter.bytes.size);
    if (letter.note.size > 0) memcpy(at + letter.bytes.size, letter.note.data, letter.note.size);
}

bool host_mail_post(struct host_mail *mail)
{
    if (mail->written.size == 0) return false;
    uv_mutex_lock(&mail->mutex);
    if (mail->posted.size == 0) {
        exchange(&mail->posted, &mail->written);
    } else {
        buf_append(&mail->posted, mail->written.data, mail->written.size);
        mail->written.size = 0;
    }
    const bool rings = mail->is_asleep;
    mail->is_asleep = false;
    uv_mutex_unlock(&mail->mutex);
    if (rings) CHECK(eventfd_write(mail->bell->file, 1) == 0);
    return rings;
}

bool host_mail_sleep(struct host_mail *mail)
{
    uv_mutex_lock(&mail->mutex);
    mail->is_asleep = mail->may_be_asleep = mail->posted.size == 0;
    uv_mutex_unlock(&mail->mutex);
    return mail->may_be_asleep;
}

void host_mail_wake(struct host_mail *mail)
{
    if (!mail->may_be_asleep) return;
    uv_mutex_lock(&mail->mutex);
    mail->is_asleep = mail->may_be_asleep = false;
    uv_mutex_unlock(&mail->mutex);
}

void host_mail_take(struct host_mail *mail)
{
    struct buf *taken = &mail->taken;
    CHECK(mail->read_offset == taken->size);
    const bool is_roomy = taken->size > 0 && taken->size < taken->capacity / USE_FACTOR;
    taken->size = mail->read_offset = 0;
    if (is_roomy) buf_trim(taken, KEEP_SIZE);
    uv_mutex_lock(&mail->mutex);
    if (mail->posted.size > 0) exchange(taken, &mail->posted);
    mail->is_asleep = mail->may_be_asleep = false;
    uv_mutex_unlock(&mail->mutex);
}

bool host_mail_read(struct host_mail *mail, struct host_letter *letter)
{
    if (mail->read_offset == mail->taken.size) return false;
    const uint8_t *at = mail->taken.data + mail->read_offset;
    memcpy(letter, at, sizeof *letter);
    letter->bytes.data = at + sizeof *letter;
    letter->note.data = letter->bytes.data + letter->bytes.size;
    mail->read_offset += sizeof *letter + letter->bytes.size + letter->note.size;
    return true;
}
