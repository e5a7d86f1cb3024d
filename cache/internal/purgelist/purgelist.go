// Package purgelist keeps purges for the objects that a scan of the cache misses: those that are still being fetched
// ([Recent]), and those whose metadata is only on disk ([Deferred]).
package purgelist

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/keys"
	"weir/cache/purge"
)

const (
	// recentTTL is how long a purge still applies to fills that started before it.
	recentTTL = time.Minute
	// maxPurges is the maximum length of either list. If the recent purges exceed it, they are replaced by one purge
	// that matches all fills in flight.
	maxPurges = 4096
)

// An Object is what a purge can select a cached response by.
type Object struct {
	Key    string // the key ID
	FileID string // the key ID of its URL, without the ignored parameters
	Tags   []string
	Asked  time.Time // of the last origin request
}

// A Rule is a compiled purge.
type Rule struct {
	IsSoft  bool
	at      time.Time
	matches func(Object) bool
}

// Compile returns the rule for p. A URL matches all variants and equivalent spellings, disregarding ignored query
// parameters.
func Compile(p purge.Order, config *keys.Config) Rule {
	r := Rule{IsSoft: p.Soft, at: p.At}
	switch {
	case p.Tag != "":
		r.matches = func(o Object) bool { return slices.Contains(o.Tags, p.Tag) }
	case p.Prefix != "":
		r.matches = func(o Object) bool { return strings.HasPrefix(keys.CanonicalPath(o.Key), p.Prefix) }
	default:
		t := keys.ParseTarget(p.URL)
		id := keys.TrimHost(config.From("", t.Path, t.Query).ID)
		r.matches = func(o Object) bool { return keys.Equivalent(keys.TrimHost(o.FileID), id) }
	}
	return r
}

// AppliesTo reports whether o matches, and was requested before the purge.
func (r Rule) AppliesTo(o Object) bool { return o.Asked.Before(r.at) && r.matches(o) }

// A list holds rules that are read without a lock.
type list struct {
	mu    sync.Mutex             // serializes changes
	rules atomic.Pointer[[]Rule] // copy-on-write
}

func (l *list) all() []Rule {
	if rules := l.rules.Load(); rules != nil {
		return *rules
	}
	return nil
}

// Matching returns the purges that apply to o.
func (l *list) Matching(o Object) (matching []Rule) {
	for _, r := range l.all() {
		if r.AppliesTo(o) {
			matching = append(matching, r)
		}
	}
	return matching
}

// Locker returns the list's lock, for a liveness check. It is never held over I/O.
func (l *list) Locker() sync.Locker { return &l.mu }

// Recent holds the purges that still apply to fills in flight. The zero value is empty.
type Recent struct{ list }

// Add adds a purge and drops the expired ones.
func (l *Recent) Add(r Rule) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kept := slices.DeleteFunc(slices.Clone(l.all()), func(old Rule) bool { return r.at.Sub(old.at) >= recentTTL })
	if len(kept) >= maxPurges {
		kept = []Rule{{at: r.at, matches: func(Object) bool { return true }}}
	}
	kept = append(kept, r)
	l.rules.Store(&kept)
}
