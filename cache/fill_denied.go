package cache

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"weir/cache/keys"
	"weir/cache/media"
	"weir/cache/rules"
)

const (
	// requiredHeadersTTL is how long the cache remembers which viewer headers an origin requires for a directory.
	// Entries expire because origins change, and because viewers with different values of a forwarded header cannot
	// share objects.
	requiredHeadersTTL = 10 * time.Minute
	// maxHintDirs bounds the directories for which required headers are remembered.
	maxHintDirs = 4096
	// maxHintBytes bounds the header names that are remembered for one directory.
	maxHintBytes = 1024
	// maxFailedRetries is how often, per directory, the cache may retry a denied request with more viewer headers and
	// be denied again. After that, it no longer retries ambiguous statuses such as 404, and retries a 401 or 403 only
	// once, with all headers.
	maxFailedRetries = 3
)

// originRequiredHeaders records which viewer headers the origin requires for the files of one directory.
type originRequiredHeaders struct {
	names         []string // in addition to those that are always forwarded
	expires       time.Time
	succeeded     bool // a request in the directory has succeeded
	failedRetries int  // retries with more headers that were denied too
}

// requiredFor returns the names of the extra headers that the origin is known to require for a request.
func (l *learnedOriginBehavior) requiredFor(a *fillRequest) []string {
	if a.fromPeer {
		return nil
	}
	w, _ := l.required.Get(a.directory())
	if !time.Now().Before(w.expires) {
		return nil
	}
	return w.names
}

// directory returns the key under which required headers are remembered.
func (a *fillRequest) directory() string { return a.key.Host() + path.Dir(a.path) }

// A denialLikelihood says how likely a response is to mean "access denied".
type denialLikelihood uint8

const (
	notDenied   denialLikelihood = iota
	maybeDenied                  // the status may have its ordinary meaning
	certainlyDenied
)

// classifyDenial estimates whether a response denies access. Origins with hotlink protection often return an HTML page,
// a redirect or a 404 instead of a 403.
func classifyDenial(cl media.FileClass, status int, h http.Header) denialLikelihood {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return certainlyDenied
	case http.StatusBadRequest, http.StatusPaymentRequired, http.StatusNotFound, http.StatusNotAcceptable,
		http.StatusGone,
		http.StatusTeapot, http.StatusUnavailableForLegalReasons:
		return maybeDenied
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect,
		http.StatusPermanentRedirect:
		if to, err := url.Parse(h.Get("Location")); err == nil && media.ClassOfPath(to.Path) != cl {
			return maybeDenied
		}
	case http.StatusOK:
		if cl != media.Other && isHTML(h) {
			return maybeDenied
		}
	}
	return notDenied
}

func isHTML(h http.Header) bool { return strings.HasPrefix(h.Get("Content-Type"), "text/html") }

// isDenial reports whether to treat an origin response as "access denied". An ambiguous response, such as a 404, is not
// treated so once a request in the same directory has succeeded, or too many retries there have failed.
func (l *learnedOriginBehavior) isDenial(r denialLikelihood, dir string) bool {
	if r != maybeDenied {
		return r == certainlyDenied
	}
	w, _ := l.required.Get(dir)
	return !time.Now().Before(w.expires) || !w.succeeded && w.failedRetries < maxFailedRetries
}

// hasUnsentHeaders reports whether the viewer sent headers that the fill did not forward, and that might make the
// origin accept a denied request. After an ambiguous denial such as a 404, User-Agent does not count, because nearly
// every player sends it.
func hasUnsentHeaders(r denialLikelihood, left http.Header, sent []string) bool {
	for name := range left {
		if stepOf(name) > 0 && !slices.Contains(sent, name) && (r == certainlyDenied || name != "User-Agent") {
			return true
		}
	}
	return false
}

// retryDenied repeats an origin request that was denied, adding more of the viewer's headers each time. It stops when
// the origin accepts the request or there are no more headers to add.
func (f *cacheFill) retryDenied(ctx context.Context, res *http.Response) (*http.Response, error) {
	c, first := f.c, f.request
	r := classifyDenial(first.class, res.StatusCode, res.Header)
	mayHaveLacked, isMissing := mayLackFile(res), f.isMissingKey(res)
	allSteps := isMissing || c.hints.shouldSkipSteps(first.directory())
	for c.hints.isDenial(r, first.directory()) &&
		(hasUnsentHeaders(r, f.request.viewer.withheld, f.request.viewer.extra) || f.request.hasTruncatedReferer()) {
		next := f.request.nextStep(allSteps)
		if next == nil {
			break
		}
		res.Body.Close() //nolint:errcheck // the body is not needed
		f.setRequest(next)
		var err error
		if res, err = c.roundTrip(f.originRequest(c.withOwner(ctx, next))); err != nil {
			return nil, err
		}
		r = classifyDenial(next.class, res.StatusCode, res.Header)
	}
	isRetried := f.request != first
	f.result.isMissing = isMissing && res.StatusCode == http.StatusForbidden
	switch {
	case f.result.isMissing: // the response applies to all viewers
		f.setRequest(first)
	case isRetried && mayHaveLacked && f.request.isAccepted(res) && c.probe(ctx, first, first.key.Query):
		// The file was uploaded between the requests, so the headers made no difference.
	default:
		c.hints.record(f.request, r, isRetried, allSteps)
	}
	return res, nil
}

// setRequest replaces the request of a running fill, which joinFill reads under the table's lock.
func (f *cacheFill) setRequest(a *fillRequest) {
	f.c.store.table.update(a.key.ID, func(*tableEntry) { f.request = a })
}

// shouldSkipSteps reports whether the retry of a denied request should send all of the viewer's headers at once,
// instead of adding them step by step. That is the case after maxFailedRetries failed retries in dir.
func (l *learnedOriginBehavior) shouldSkipSteps(dir string) bool {
	w, _ := l.required.Get(dir)
	return w.failedRetries >= maxFailedRetries && time.Now().Before(w.expires)
}

// record remembers, for the request's directory, which viewer headers the origin accepted, or that it denied a retry.
// more is true if the request was retried with extra headers, and allSteps is true if that retry sent all headers at
// once.
func (l *learnedOriginBehavior) record(a *fillRequest, r denialLikelihood, more, allSteps bool) {
	now := time.Now()
	w, _ := l.required.Get(a.directory())
	if !now.Before(w.expires) {
		w = originRequiredHeaders{expires: now.Add(requiredHeadersTTL)}
	}
	names := union(w.names, a.viewer.extra)
	switch {
	case more && r != notDenied:
		w.failedRetries++
	case more && allSteps:
		w.failedRetries = 0 // requiring all headers would split the cache; let the next fill find the ones that matter
	case r != notDenied || w.succeeded && len(names) == len(w.names):
		return
	case len(names) > maxExtraHeaders || len(strings.Join(names, "")) > maxHintBytes:
		return
	default:
		w.names, w.succeeded = names, true
	}
	l.required.Add(a.directory(), w)
}

// isDeniedWithHiddenHeaders reports whether res is a 401 or 403 and the viewer sent headers that shared origin requests
// never include. Each waiting viewer is then proxied separately, with its own headers.
func (a *fillRequest) isDeniedWithHiddenHeaders(res *http.Response) bool {
	return a.viewer.hasHidden && classifyDenial(a.class, res.StatusCode, res.Header) == certainlyDenied
}

// isSharedResponse reports whether a cached response applies to all viewers regardless of their headers. A response
// that denies access, such as a 403, does not.
func (c *Cache) isSharedResponse(k keys.Key, m *objectMetadata) bool {
	if m.Status == http.StatusOK && !isHTML(m.Header) || m.IsMissing {
		return true
	}
	p := keys.PathOf(m.Path)
	r := classifyDenial(media.ClassOfPath(p), m.Status, m.Header)
	return r == notDenied || !c.hints.isDenial(r, k.Host()+path.Dir(p))
}

// differsFromDenied reports whether the origin answered f with 401 or 403, and this request has header values that f
// did not send. Such requests start a new fill together instead of being proxied separately.
func (a *fillRequest) differsFromDenied(f *cacheFill) bool {
	if f.result.status != http.StatusUnauthorized && f.result.status != http.StatusForbidden {
		return false
	}
	return hasUnsentHeaders(certainlyDenied, a.viewer.withheld, f.request.viewer.extra) || rules.VariantOf(
		f.request.viewer.extra, a.viewer.withheld) != rules.VariantOf(f.request.viewer.extra, f.request.viewer.withheld)
}

// canServe reports whether a cached response may be served to a viewer. A cached denial, such as a 403, is not served
// to a viewer whose headers might make the origin accept the request. viewerHeader is nil on the fast path.
func (c *Cache) canServe(k keys.Key, m *objectMetadata, viewerHeader http.Header) bool {
	if all := c.isSharedResponse(k, m); all || viewerHeader == nil {
		return all
	}
	cl := media.ClassOfPath(keys.PathOf(m.Path))
	left := maps.Clone(viewerHeader)
	maps.DeleteFunc(left, func(name string, _ []string) bool { return c.forwardsHeader(name, cl) })
	return !hasUnsentHeaders(classifyDenial(cl, m.Status, m.Header), left, m.Vary)
}
