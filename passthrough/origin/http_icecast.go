package origin

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/icecast"
)

// An Icecast mount exists at the one origin that has its encoder. Commands about it are searched for like a stream, so
// that edges need not know where that is.

// sourceLimitTTL is how long an origin that has refused a new mount is chosen last. Encoders retry within that time.
const sourceLimitTTL = 30 * time.Second

// placeIcecastSource sends an encoder to the origin that already has its mount, and so can refuse it. It asks with a
// command that the encoder's password allows. isNew reports that no origin has the mount.
func (rr *retryableRequest) placeIcecastSource(mirrors *pool, q *selectionCriteria) (isNew bool) {
	hr, req := rr.router, rr.req
	opts := rr.opts
	opts.Attempts = nil // the lookup has a budget of its own
	root := hr.table.rootOf(mirrors)
	mount := strings.TrimPrefix(req.URL.Path, root)
	ctx, cancel := context.WithTimeout(req.Context(), 2*hr.opts.Timeout)
	defer cancel()
	query := "mount=" + strings.ReplaceAll(url.QueryEscape(mount), "+", "%20")
	lookup := &http.Request{
		Method: http.MethodGet, Host: req.Host, Header: http.Header{"Authorization": req.Header["Authorization"]},
		URL: &url.URL{Path: root + "/admin/listclients", RawQuery: query},
	}
	a, err := hr.route(lookup.WithContext(ctx), opts, httpclient.NewRetryableBody(nil), req.URL.Path)
	if err != nil {
		return false
	}
	defer a.close()
	switch search.OfHTTP(a.res).Verdict {
	case search.Served:
		q.origin = a.o.name
	case search.Lacks: // two encoders that come at once must meet too
		q.stickyKey, q.ignoresLoad, isNew = mount, true, true
	}
	return isNew
}

// isAtSourceLimit reports whether res refuses a new mount for lack of room, and not because another encoder has just
// taken it.
func isAtSourceLimit(res *http.Response) bool {
	body, ok := res.Body.(*httpclient.Body)
	if !ok || search.OfHTTP(res).Verdict != search.Full {
		return false
	}
	text, _ := body.Peek(1<<10, time.Second) // the viewer's read repeats an error
	return !bytes.Contains(text, []byte("in use"))
}

// rootOf returns the path at the edge that the origins of p take for their root, without the final slash.
func (t *originTable) rootOf(p *pool) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(p.configs) > 0 && p.configs[0].StripsPrefix {
		return strings.TrimSuffix(p.path, "/")
	}
	return ""
}

// joinIcecastPages adds the mounts of the other origins to a, if it is a page of Icecast. An origin that does not
// respond is left out, since its mounts do not play either.
func (rr *retryableRequest) joinIcecastPages(a httpAttempt) {
	page, timeout := icecast.PageOf(rr.req), rr.router.opts.Timeout
	body, ok := a.res.Body.(*httpclient.Body)
	if page == icecast.NoPage || !ok || !icecast.IsPage(a.res.StatusCode, a.res.Header) {
		return
	}
	text, err := body.Peek(icecast.MaxPage+1, timeout)
	if err != nil || len(text) > icecast.MaxPage || !page.MayLackMounts(text) {
		return
	}
	var wg sync.WaitGroup
	candidates := rr.candidates.Candidates()
	others := make([][]byte, len(candidates))
	for i, c := range candidates {
		if o := rr.candidates.named(c.Name); o != nil && o != a.o && c.Tier != search.Down {
			wg.Go(func() { others[i] = rr.fetchIcecastPage(o) })
		}
	}
	wg.Wait()
	for _, other := range others {
		text = page.Merge(text, other, a.res.Header)
	}
	body.Replace(text)
	describeWhole(a.res, len(text))
}

// fetchIcecastPage returns nil if o does not serve the page.
func (rr *retryableRequest) fetchIcecastPage(o *origin) []byte {
	defer proxy.Recover(rr.router.log, proxy.ScopeHTTP, nil)
	ctx, cancel := context.WithTimeout(rr.req.Context(), rr.router.opts.Timeout)
	defer cancel()
	a := rr.attempt(ctx, o, httpclient.Limits{})
	defer a.close()
	if a.err != nil || !icecast.IsPage(a.res.StatusCode, a.res.Header) {
		return nil
	}
	text, err := io.ReadAll(io.LimitReader(a.res.Body, icecast.MaxPage))
	if err != nil {
		return nil
	}
	return text
}
