package splitter

import (
	"errors"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A name says which live stream is meant: recorders have many of them under one path, and tell them
// apart by the query.
type name struct {
	path  string
	query string // without what makes no difference; "" where the path says it all
}

// whole is the name in one.
func (n name) whole() string { return n.path + "?" + n.query }

// maxQueries is how many streams of one path may be watched that differ by their query: whoever invents
// queries shall not have an origin pulled without end.
const maxQueries = 8

var errQueries = errors.New("viewers watch as many queries of the path as it may have")

// nameOf is what a viewer asks for, whose credentials are taken. Credentials, and the parameters of -cache.ignore-query, are no part
// of a name; a source that is configured with a URL of its own is asked for just that.
func (s *Splitter) nameOf(v *proxy.Viewer, taken *proxy.ConsumedCredentials) name {
	n := name{path: v.Path}
	if v.Query != "" && !proxy.OriginsOf(s.env.Upstream).Source(v.Path) {
		n.query = s.ignore.Strip(taken.Strip(v.Query))
	}
	return n
}

// room makes room for another query of a path: feeds that only linger end for it, and those that are not open
// yet may turn out to be none. If it has to wait for one of those it returns it. s.mu is held.
func (s *Splitter) room(n name) (wait *feed, err error) {
	if n.query == "" {
		return nil, nil
	}
	watched, opening := 0, 0
	for o, f := range s.feeds {
		if o.path != n.path || o.query == "" || o == n {
			continue
		}
		switch {
		case f.opens():
			opening++
			wait = f
		case !f.dismiss():
			watched++
		}
	}
	if watched >= maxQueries {
		return nil, &proxy.Refusal{Reason: proxy.TooMany, Err: errQueries}
	}
	if watched+opening < maxQueries {
		return nil, nil
	}
	return wait, nil
}

// opens reports whether it is not known yet what the feed is.
func (f *feed) opens() bool {
	select {
	case <-f.opened:
		return false
	default:
		return true
	}
}

// dismiss ends a feed that nobody watches, and reports whether that is so.
func (f *feed) dismiss() bool {
	f.mu.Lock()
	idle := f.viewers() == 0 && !time.Now().Before(f.asked)
	if idle {
		f.keep = time.Time{}
	}
	f.mu.Unlock()
	if idle {
		f.wake()
	}
	return idle
}

// plain are the parameters whose values are shown; cameras take passwords in others.
var plain = []string{"channel", "channelid", "ch", "cam", "camera", "subtype", "stream", "streamtype", "profile", "track", "unicast", "proto", "starttime", "endtime"}

// shown is the query for logs and the status.
func (n name) shown() string {
	if n.query == "" {
		return ""
	}
	pieces := strings.Split(n.query, "&")
	for i, p := range pieces {
		if k, _, _ := strings.Cut(p, "="); !slices.Contains(plain, strings.ToLower(k)) {
			pieces[i] = k[:min(len(k), 20)] + "=…"
			if k == p {
				pieces[i] = "…"
			}
		}
	}
	return strings.Join(pieces, "&")
}
