/* s3_xml.h - parses the XML replies of S3 and STS. Documents with a DTD are rejected. */
#ifndef KV_KVCTL_BACKUP_S3_XML_H
#define KV_KVCTL_BACKUP_S3_XML_H

#include "storage/base/bytes.h"

#define S3_CONTINUATION_SIZE 4096u

/* Copies the text of the element whose path ends with @path, such as "/Error/Code". Stores "" if there is none, if it
 * is not a valid value for s3_copy_value(), or if the document is malformed. */
void s3_xml_text(struct slice document, const char *path, char *text, size_t size);
/* Parses a page of ListObjectsV2. Appends a struct object_info for each key that consists of @root and a valid object
 * name. @continuation is "" after the last page. False, with nothing changed, if the page is malformed. */
bool s3_xml_listing(struct slice document, const char *root, struct buf *infos,
                    char continuation[S3_CONTINUATION_SIZE]);

#endif
