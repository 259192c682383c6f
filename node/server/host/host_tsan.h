/* host_tsan.h - notifies ThreadSanitizer of file descriptors whose creation it does not see.
 *
 * ThreadSanitizer tracks accesses by descriptor number, and forgets them when it sees that number closed or created.
 * libuv closes sockets with a raw system call, and GCC 12 has no interceptor for openat() and fcntl(). A file that
 * reuses the number of a closed socket would therefore be reported as racing with that socket. Races on the new
 * descriptor are still reported. */
#ifndef KV_SERVER_HOST_HOST_TSAN_H
#define KV_SERVER_HOST_HOST_TSAN_H

#if defined(__SANITIZE_THREAD__)
#define HOST_TSAN 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define HOST_TSAN 1
#endif
#endif

#ifdef HOST_TSAN
/* GCC ships no header for these. */
void __sanitizer_syscall_pre_impl_close(long descriptor);
void AnnotateIgnoreWritesBegin(const char *file, int line);
void AnnotateIgnoreWritesEnd(const char *file, int line);
#endif

/* Returns @descriptor, which the calling thread has just opened; a negative one is passed through. */
static inline int host_tsan_fresh(int descriptor)
{
#ifdef HOST_TSAN
    if (descriptor < 0) return descriptor;
    /* Reports the missed close. A close counts as a write, which must not be attributed to this thread. */
    AnnotateIgnoreWritesBegin(__FILE__, __LINE__);
    __sanitizer_syscall_pre_impl_close(descriptor);
    AnnotateIgnoreWritesEnd(__FILE__, __LINE__);
#endif
    return descriptor;
}

#endif
