/*
 * http_status_page.h
 *	  The HTML status page at /status.
 */
#ifndef PGQ_HTTP_STATUS_PAGE_H
#define PGQ_HTTP_STATUS_PAGE_H

#include "http_page_parts.h"
#include "http.h"

/*
 * Content-Security-Policy of the status page.  It forbids external resources and any script except
 * the page's own, as a second defense against markup in the displayed strings.
 */
#define HTTP_PAGE_POLICY \
	"default-src 'none'; connect-src 'self'; img-src data:; style-src 'unsafe-inline'; " \
	"script-src '" \
	PAGE_SCRIPT_HASH "'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

extern void http_render_status_page(const HttpSnapshot *snapshot, const HttpLiveStatus *live,
									HttpBuffer *body);

#endif							/* PGQ_HTTP_STATUS_PAGE_H */
