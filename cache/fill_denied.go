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
	// demandsKept is how long a folder's files are asked for with more of the viewer, before it is
	// tried without: origins change their minds, and what is told divides viewers.
	requiredHeadersTTL = 10 * time.Minute
	// maxDemands bounds the folders that are remembered.
	maxHintDirs = 4096
	// maxDemandBytes bounds the header names that are remembered for one directory.
	maxHintBytes = 1024
	// maxVain is how often in a folder more is told in vain, one step after the other, before an
	// answer that may be no refusal is taken for what it says, and a refusal gets all steps at once.
	maxFailedRetries = 3
)

// demands is what the origin wants to know of a folder's viewers.
type requiredHeaders struct {
	names         []string // of fields, besides those that it is told anyway
	expires       time.Time
	succeeded     bool // something has come
	failedRetries int  // how often more was told and nothing better came
}

// demandedOf returns what the origin is known to want for a request.
func (l *originHints) requiredFor(a *fillRequest) []string {
	if a.fromPeer {
		return nil
	}
	w, _ := l.required.Get(a.directory())
	if !time.Now().Before(w.expires) {
		return nil
	}
	return w.names
}

// folder is what wants are remembered by.
func (a *fillRequest) directory() string { return a.key.Host() + path.Dir(a.path) }

// A refusal is how sure it is that an answer says no to somebody.
type denialCertainty uint8

const (
	notDenied   denialCertainty = iota
	maybeDenied                 // it may mean what it says
	certainlyDenied
)

// refusalOf tells what an answer for something of a class is. Origins that do not want to be
// linked to send pages and pictures, or say that there is nothing.
func classifyDenial(cl media.Class, status int, h http.Header) denialCertainty {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return certainlyDenied
	case http.StatusBadRequest, http.StatusPaymentRequired, http.StatusNotFound, http.StatusNotAcceptable, http.StatusGone,
		http.StatusTeapot, http.StatusUnavailableForLegalReasons:
		return maybeDenied
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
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

// isRefusal reports whether an answer is a refusal by all that is known of its folder: where
// something was had, only one that is certain.
func (l *originHints) isDenial(r denialCertainty, dir string) bool {
	if r != maybeDenied {
		return r == certainlyDenied
	}
	w, _ := l.required.Get(dir)
	return !time.Now().Before(w.expires) || !w.succeeded && w.failedRetries < maxFailedRetries
}

// hasMoreToSay reports whether a viewer has something to say that may change a refusal. That many
// players have a name is no reason to ask twice for what is only missing.
func hasUnsentHeaders(r denialCertainty, left http.Header, sent []string) bool {
	for name := range left {
		if stepOf(name) > 0 && !slices.Contains(sent, name) && (r == certainlyDenied || name != "User-Agent") {
			return true
		}
	}
	return false
}

// insist asks again while the origin refuses and the viewer has more to say.
func (f *fill) retryDenied(ctx context.Context, res *http.Response) (*http.Response, error) {
	c, first := f.c, f.request
	r := classifyDenial(first.class, res.StatusCode, res.Header)
	allSteps := c.hints.shouldSkipSteps(first.directory())
	for c.hints.isDenial(r, first.directory()) && (hasUnsentHeaders(r, f.request.viewer.withheld, f.request.viewer.extra) || f.request.hasTruncatedReferer()) {
		next := f.request.nextStep(allSteps)
		if next == nil {
			break
		}
		res.Body.Close() //nolint:errcheck // nobody reads it
		c.store.table.update(next.key.ID, func(*tableEntry) { f.request = next })
		var err error
		if res, err = c.roundTrip(f.originRequest(c.withOwner(ctx, next))); err != nil {
			return nil, err
		}
		r = classifyDenial(next.class, res.StatusCode, res.Header)
	}
	c.hints.record(f.request, r, f.request != first, allSteps)
	return res, nil
}

// inVain reports whether so often more was told in a folder, and nothing better came, that it is not
// worth a request for each step.
func (l *originHints) shouldSkipSteps(dir string) bool {
	w, _ := l.required.Get(dir)
	return w.failedRetries >= maxFailedRetries && time.Now().Before(w.expires)
}

// learn remembers what it took to get an answer, or that it was in vain. more says that the origin was
// told more than is known to be wanted, atOnce that it was all there is.
func (l *originHints) record(a *fillRequest, r denialCertainty, more, allSteps bool) {
	now := time.Now()
	w, _ := l.required.Get(a.directory())
	if !now.Before(w.expires) {
		w = requiredHeaders{expires: now.Add(requiredHeadersTTL)}
	}
	names := union(w.names, a.viewer.extra)
	switch {
	case more && r != notDenied:
		w.failedRetries++
	case more && allSteps:
		w.failedRetries = 0 // the next one tells which of it was wanted: all of it would divide viewers
	case r != notDenied || w.succeeded && len(names) == len(w.names):
		return
	case len(names) > maxExtraHeaders || len(strings.Join(names, "")) > maxHintBytes:
		return
	default:
		w.names, w.succeeded = names, true
	}
	l.required.Add(a.directory(), w)
}

// unheard reports whether an answer is a refusal although the viewer has said more than a fill's request
// can: then all ask for themselves.
func (a *fillRequest) isDeniedWithHiddenHeaders(res *http.Response) bool {
	return a.viewer.hasHidden && classifyDenial(a.class, res.StatusCode, res.Header) == certainlyDenied
}

// isForAll reports whether a stored answer is for all viewers, whatever else they say: it is no
// refusal.
func (c *Cache) isSharedResponse(k keys.Key, m *meta) bool {
	if m.Status == http.StatusOK && !isHTML(m.Header) {
		return true // nearly always
	}
	p := keys.PathOf(m.Path)
	r := classifyDenial(media.ClassOfPath(p), m.Status, m.Header)
	return r == notDenied || !c.hints.isDenial(r, k.Host()+path.Dir(p))
}

// saysOtherwise reports whether the origin has refused a fill's first viewer, and has not heard
// what this one says: those who do say the same can go on sharing.
func (a *fillRequest) differsFromDenied(f *fill) bool {
	if f.result.status != http.StatusUnauthorized && f.result.status != http.StatusForbidden {
		return false
	}
	return hasUnsentHeaders(certainlyDenied, a.viewer.withheld, f.request.viewer.extra) || rules.VariantOf(f.request.viewer.extra, a.viewer.withheld) != rules.VariantOf(f.request.viewer.extra, f.request.viewer.withheld)
}

// isFor reports whether a stored answer is also for a viewer who has more to say than those for
// whom it came. own is nil if nobody has read what they say.
func (c *Cache) canServe(k keys.Key, m *meta, viewerHeader http.Header) bool {
	if all := c.isSharedResponse(k, m); all || viewerHeader == nil {
		return all
	}
	cl := media.ClassOfPath(keys.PathOf(m.Path))
	left := maps.Clone(viewerHeader)
	maps.DeleteFunc(left, func(name string, _ []string) bool { return c.forwardsHeader(name, cl) })
	return !hasUnsentHeaders(classifyDenial(cl, m.Status, m.Header), left, m.Vary)
}
