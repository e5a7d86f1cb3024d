package cache

import (
	"net/http"
	"time"

	"weir/cache/keys"
	"weir/cache/rules"
)

// A question is what decides whether a request is answered from what is stored.
type lookupRequest struct {
	key        keys.Key
	path       string // canonical
	directives rules.Directives
	req        *http.Request // nil: it is plain (proxy.Plain), and nobody has read its other fields
}

// A finding is what is stored for a question.
type lookupResult struct {
	object           *object // nil: nothing
	meta             *meta
	usability        rules.Usability // whether the answer may be this object: Spent if the origin is to be asked first
	uncacheableUntil time.Time       // until then, requests of this key go on by themselves
}

var noDirectives = rules.Directives{MaxAge: -1, MinFresh: -1, MaxStale: -1}

// decide finds what is stored for a question, and says whether that may be the answer. It does not wait for
// a plain one: what has to be read from the disk first is not found.
func (c *Cache) lookup(q *lookupRequest, now time.Time) (f lookupResult) {
	var viewerHeader http.Header
	if q.req == nil {
		f.object, f.meta = c.findInvariant(q, now)
	} else {
		viewerHeader = q.req.Header
		f.object, f.meta, f.uncacheableUntil = c.find(q.key, q.req, q.directives, now)
	}
	if f.object != nil && !c.isRangePastEnd(f.meta, viewerHeader, q.directives) && c.canServe(q.key, f.meta, viewerHeader) {
		f.usability = f.meta.Verdict.Usability(f.meta.age(now), q.directives)
	}
	return f
}

// find returns what is stored for a request, and until when its key is not shared. What is of another key is
// of use only as it is.
func (c *Cache) find(k keys.Key, req *http.Request, d rules.Directives, now time.Time) (*object, *meta, time.Time) {
	if o, m := c.newerVersion(k, req.URL.Path, req.Header, now); o != nil && m.Verdict.Usability(m.age(now), d) != rules.MustValidate {
		return o, m, time.Time{}
	}
	o, uncacheableUntil := c.store.findOrLoad(k.ID, req.Header)
	if o == nil && c.store.hasLegacy.Load() {
		o = c.adoptLegacy(k, req)
	}
	if o == nil {
		return nil, nil, uncacheableUntil
	}
	return o, o.meta.Load(), uncacheableUntil
}

// findForAll returns what every request of a key gets, whatever its fields say; nil if that depends on them.
func (c *Cache) findInvariant(q *lookupRequest, now time.Time) (*object, *meta) {
	o, m := c.newerVersion(q.key, q.path, nil, now)
	if o == nil {
		all := c.store.table.variants(q.key.ID)
		if len(all) != 1 {
			return nil, nil
		}
		o, m = all[0], all[0].meta.Load()
	}
	if len(m.Vary) > 0 {
		return nil, nil
	}
	return o, m
}
