package purge

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// maxPurges bounds a log between two messages: more never fit into one.
const maxPurges = 256

// A Numbered purge is one of a topic. The number counts from 1 up; of purges that
// were made into one it is the highest.
type LogEntry struct {
	Order
	Number uint64
	added  time.Time
}

// A Log is what a node tells under one topic, the newest first.
type Log struct {
	Purges  []LogEntry
	Last    uint64
	changed bool // since the last message
	Most    int  // of them; 0: maxPurges
}

// Add puts a purge in, in the place of older ones that it covers.
func (l *Log) Add(p Order, now time.Time) {
	l.Last++
	fresh := LogEntry{p.truncate(), l.Last, now}
	l.Purges = slices.DeleteFunc(l.Purges, func(old LogEntry) bool { return fresh.covers(&old.Order) })
	l.Purges = slices.Insert(l.Purges, 0, fresh)
	l.changed = true
	if len(l.Purges) > cmp.Or(l.Most, maxPurges) {
		l.merge()
	}
}

// message encodes all that is not over, made wider until it fits.
func (l *Log) message(epoch uint64, now time.Time) []byte {
	l.changed = false
	l.Purges = slices.DeleteFunc(l.Purges, func(n LogEntry) bool { return now.Sub(n.added) > messageTTL })
	b := encodePurges(epoch, l.Purges)
	for len(b) > maxMessageSize {
		l.merge()
		b = encodePurges(epoch, l.Purges)
	}
	return b
}

// merge makes two purges into one that covers both: of those of URLs and prefixes
// the two with the longest common prefix, preferably both hard or both soft. Without
// two of those, everything becomes a purge of everything.
func (l *Log) merge() {
	paths := slices.DeleteFunc(slices.Clone(l.Purges), func(n LogEntry) bool { return n.Tag != "" })
	if len(paths) < 2 {
		l.mergeAll()
		return
	}
	slices.SortFunc(paths, func(a, b LogEntry) int {
		if a.Soft != b.Soft {
			if a.Soft {
				return 1
			}
			return -1
		}
		return cmp.Compare(a.path(), b.path())
	})
	best, prefix := 0, ""
	for i := range len(paths) - 1 {
		if p := commonPrefix(paths[i].path(), paths[i+1].path()); len(p) > len(prefix) {
			best, prefix = i, p
		}
	}
	l.join(prefix, paths[best], paths[best+1])
}

// flush makes all into one.
func (l *Log) mergeAll() { l.join("/", slices.Clone(l.Purges)...) }

// join puts a purge of a prefix in the place of several.
func (l *Log) join(prefix string, several ...LogEntry) {
	one := LogEntry{Order: Order{Prefix: prefix, Soft: true}}
	for _, n := range several {
		one.Soft = one.Soft && n.Soft
		if n.Number > one.Number {
			one.Number, one.added = n.Number, n.added
		}
		if n.At.After(one.At) {
			one.At = n.At
		}
	}
	l.Purges = slices.DeleteFunc(l.Purges, func(n LogEntry) bool {
		return slices.ContainsFunc(several, func(s LogEntry) bool { return s.Number == n.Number })
	})
	l.Purges = append(l.Purges, one)
	slices.SortFunc(l.Purges, func(a, b LogEntry) int { return cmp.Compare(b.Number, a.Number) })
}

// covers reports whether a purge does what an older one was to do.
func (p *Order) covers(older *Order) bool {
	switch {
	case p.Soft && !older.Soft:
		return false
	case p.Prefix == "/":
		return true
	case p.Prefix != "" && older.Tag == "":
		return strings.HasPrefix(older.path(), p.Prefix)
	}
	return p.URL == older.URL && p.Prefix == older.Prefix && p.Tag == older.Tag
}

// path is the path of a purge by URL or prefix.
func (p *Order) path() string {
	if p.Prefix != "" {
		return p.Prefix
	}
	path, _, _ := strings.Cut(p.URL, "?")
	return path
}

// fit returns a purge that a message has room for. What is too long becomes a
// wider one; no tag is.
func (p Order) truncate() Order {
	if len(p.URL) <= maxPurgeText && len(p.Prefix) <= maxPurgeText {
		return p
	}
	return Order{Prefix: commonPrefix(p.path(), p.path()[:min(maxPurgeText, len(p.path()))]), Soft: p.Soft, At: p.At}
}

// commonPrefix is what two paths begin with. It splits no character of those that are UTF-8, and
// changes nothing of others: a prefix is compared byte by byte.
func commonPrefix(a, b string) string {
	n := commonPrefixLen(a, b)
	for i := n - 1; i >= max(0, n-utf8.UTFMax); i-- {
		if utf8.RuneStart(a[i]) {
			if !utf8.FullRuneInString(a[i:n]) {
				n = i
			}
			break
		}
	}
	return a[:n]
}

// common is how many bytes two strings have in common at their beginnings.
func commonPrefixLen(a, b string) int {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}
