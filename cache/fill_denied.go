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
	demandsKept = 10 * time.Minute
	// maxDemands bounds the folders that are remembered.
	maxDemands = 4096
	// maxDemandBytes bounds the header names that are remembered for one directory.
	maxDemandBytes = 1024
	// maxVain is how often in a folder more is told in vain, one step after the other, before an
	// answer that may be no refusal is taken for what it says, and a refusal gets all steps at once.
	maxVain = 3
)

// demands is what the origin wants to know of a folder's viewers.
type demands struct {
	names []string // of fields, besides those that it is told anyway
	until time.Time
	good  bool // something has come
	vain  int  // how often more was told and nothing better came
}

// demandedOf returns what the origin is known to want for a request.
func (l *learned) demandedOf(a *fillRequest) []string {
	if a.fromPeer {
		return nil
	}
	w, _ := l.demands.Get(a.folder())
	if !time.Now().Before(w.until) {
		return nil
	}
	return w.names
}

// folder is what wants are remembered by.
func (a *fillRequest) folder() string { return a.key.Host() + path.Dir(a.path) }

// A refusal is how sure it is that an answer says no to somebody.
type refusal uint8

const (
	noRefusal    refusal = iota
	maybeRefusal         // it may mean what it says
	certainRefusal
)

// refusalOf tells what an answer for something of a class is. Origins that do not want to be
// linked to send pages and pictures, or say that there is nothing.
func refusalOf(cl media.Class, status int, h http.Header) refusal {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return certainRefusal
	case http.StatusBadRequest, http.StatusPaymentRequired, http.StatusNotFound, http.StatusNotAcceptable, http.StatusGone,
		http.StatusTeapot, http.StatusUnavailableForLegalReasons:
		return maybeRefusal
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		if to, err := url.Parse(h.Get("Location")); err == nil && media.ClassOfPath(to.Path) != cl {
			return maybeRefusal
		}
	case http.StatusOK:
		if cl != media.Other && isPage(h) {
			return maybeRefusal
		}
	}
	return noRefusal
}

func isPage(h http.Header) bool { return strings.HasPrefix(h.Get("Content-Type"), "text/html") }

// isRefusal reports whether an answer is a refusal by all that is known of its folder: where
// something was had, only one that is certain.
func (l *learned) isRefusal(r refusal, folder string) bool {
	if r != maybeRefusal {
		return r == certainRefusal
	}
	w, _ := l.demands.Get(folder)
	return !time.Now().Before(w.until) || !w.good && w.vain < maxVain
}

// hasMoreToSay reports whether a viewer has something to say that may change a refusal. That many
// players have a name is no reason to ask twice for what is only missing.
func hasMoreToSay(r refusal, left http.Header, said []string) bool {
	for name := range left {
		if stepOf(name) > 0 && !slices.Contains(said, name) && (r == certainRefusal || name != "User-Agent") {
			return true
		}
	}
	return false
}

// insist asks again while the origin refuses and the viewer has more to say.
func (f *fill) insist(ctx context.Context, res *http.Response) (*http.Response, error) {
	c, first := f.c, f.request
	r := refusalOf(first.class, res.StatusCode, res.Header)
	atOnce := c.learned.inVain(first.folder())
	for c.learned.isRefusal(r, first.folder()) && (hasMoreToSay(r, f.request.viewer.withheld, f.request.viewer.extra) || f.request.hidesPage()) {
		next := f.request.more(atOnce)
		if next == nil {
			break
		}
		res.Body.Close() //nolint:errcheck // nobody reads it
		c.store.table.change(next.key.ID, func(*entry) { f.request = next })
		var err error
		if res, err = c.askOrigin(f.toOrigin(c.throughOwner(ctx, next))); err != nil {
			return nil, err
		}
		r = refusalOf(next.class, res.StatusCode, res.Header)
	}
	c.learned.learn(f.request, r, f.request != first, atOnce)
	return res, nil
}

// inVain reports whether so often more was told in a folder, and nothing better came, that it is not
// worth a request for each step.
func (l *learned) inVain(folder string) bool {
	w, _ := l.demands.Get(folder)
	return w.vain >= maxVain && time.Now().Before(w.until)
}

// learn remembers what it took to get an answer, or that it was in vain. more says that the origin was
// told more than is known to be wanted, atOnce that it was all there is.
func (l *learned) learn(a *fillRequest, r refusal, more, atOnce bool) {
	now := time.Now()
	w, _ := l.demands.Get(a.folder())
	if !now.Before(w.until) {
		w = demands{until: now.Add(demandsKept)}
	}
	names := union(w.names, a.viewer.extra)
	switch {
	case more && r != noRefusal:
		w.vain++
	case more && atOnce:
		w.vain = 0 // the next one tells which of it was wanted: all of it would divide viewers
	case r != noRefusal || w.good && len(names) == len(w.names):
		return
	case len(names) > maxFields || len(strings.Join(names, "")) > maxDemandBytes:
		return
	default:
		w.names, w.good = names, true
	}
	l.demands.Add(a.folder(), w)
}

// unheard reports whether an answer is a refusal although the viewer has said more than a fill's request
// can: then all ask for themselves.
func (a *fillRequest) unheard(res *http.Response) bool {
	return a.viewer.hidden && refusalOf(a.class, res.StatusCode, res.Header) == certainRefusal
}

// isForAll reports whether a stored answer is for all viewers, whatever else they say: it is no
// refusal.
func (c *Cache) isForAll(k keys.Key, m *meta) bool {
	if m.Status == http.StatusOK && !isPage(m.Header) {
		return true // nearly always
	}
	p := keys.PathOf(m.Path)
	r := refusalOf(media.ClassOfPath(p), m.Status, m.Header)
	return r == noRefusal || !c.learned.isRefusal(r, k.Host()+path.Dir(p))
}

// saysOtherwise reports whether the origin has refused a fill's first viewer, and has not heard
// what this one says: those who do say the same can go on sharing.
func (a *fillRequest) saysOtherwise(f *fill) bool {
	if f.result.status != http.StatusUnauthorized && f.result.status != http.StatusForbidden {
		return false
	}
	return hasMoreToSay(certainRefusal, a.viewer.withheld, f.request.viewer.extra) || rules.VariantOf(f.request.viewer.extra, a.viewer.withheld) != rules.VariantOf(f.request.viewer.extra, f.request.viewer.withheld)
}

// isFor reports whether a stored answer is also for a viewer who has more to say than those for
// whom it came. own is nil if nobody has read what they say.
func (c *Cache) isFor(k keys.Key, m *meta, own http.Header) bool {
	if all := c.isForAll(k, m); all || own == nil {
		return all
	}
	cl := media.ClassOfPath(keys.PathOf(m.Path))
	left := maps.Clone(own)
	maps.DeleteFunc(left, func(name string, _ []string) bool { return c.sends(name, cl) })
	return !hasMoreToSay(refusalOf(cl, m.Status, m.Header), left, m.Vary)
}
