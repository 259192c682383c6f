/* page.h - the page for people at / of the HTTP listener.
 *
 * It is the files of the folder page/ beside this header, which the build puts into the program as they are. They hold
 * no figure: the browser asks for /overview. So they are served in every state of the node. */
#ifndef KV_MONITORING_PAGE_H
#define KV_MONITORING_PAGE_H

#include <stdbool.h>
#include <stdint.h>

struct buf;

struct page_file {
    const char *path; /* as a browser asks for it; NULL ends the list */
    const char *type; /* for Content-Type */
    const uint8_t *data;
    uint64_t size;
};

/* Made by deploy/cmake/page.cmake. */
extern const struct page_file page_files[];

/* Appends the file at @path to @body, and sets *@type. False: the page has no such file, and nothing is changed. */
bool page_answer(const char *path, struct buf *body, const char **type);

#endif
