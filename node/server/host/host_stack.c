#include "node/server/host/host_stack.h"

#include <dlfcn.h>
#include <execinfo.h>
#include <link.h>
#include <stdio.h>

#include "storage/base/bytes.h"

static char build_id[65];

static void read_notes(const uint8_t *notes, uint64_t size)
{
    ElfW(Nhdr) note;
    for (uint64_t at = 0; at + sizeof note <= size; at += align_up(note.n_descsz, 4)) {
        memcpy(&note, notes + at, sizeof note);
        at += sizeof note + align_up(note.n_namesz, 4);
        if (note.n_type != NT_GNU_BUILD_ID || at + note.n_descsz > size) continue;
        for (size_t i = 0; i < note.n_descsz && i < sizeof build_id / 2; i++)
            (void)snprintf(build_id + 2 * i, 3, "%02x", notes[at + i]);
    }
}

/* The first object is the program. */
static int read_program(struct dl_phdr_info *info, size_t size, void *unused)
{
    (void)size;
    (void)unused;
    for (uint32_t i = 0; i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *header = &info->dlpi_phdr[i];
        if (header->p_type == PT_NOTE)
            read_notes((const uint8_t *)(info->dlpi_addr + header->p_vaddr), header->p_memsz);
    }
    return 1;
}

void host_stack_init(void)
{
    void *frame = NULL;
    (void)backtrace(&frame, 1);
    (void)dl_iterate_phdr(read_program, NULL);
}

const char *host_stack_build_id(void)
{
    return build_id;
}

void host_stack_describe(const void *address, char *text, size_t size)
{
    Dl_info info;
    struct link_map *map = NULL;
    if (dladdr1(address, &info, (void **)&map, RTLD_DL_LINKMAP) == 0) {
        (void)snprintf(text, size, "unknown");
        return;
    }
    /* The program may have been started under another name, such as redis-server. */
    (void)snprintf(text, size, "%s+0x%zx%s%s",
                   map->l_prev == NULL ? "kvnode" : basename(map->l_name),
                   (size_t)((uintptr_t)address - map->l_addr), info.dli_sname != NULL ? " " : "",
                   info.dli_sname != NULL ? info.dli_sname : "");
}
