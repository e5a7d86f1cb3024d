package splitter

import (
	"errors"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/proxy"
	"weir/splitter/hls"
)

// How long what an origin said of a path is remembered, and of how many paths.
// Meanwhile nobody asks it again.
const (
	rememberStored  = 30 * time.Second
	rememberRefused = time.Second
	rememberPaths   = 4096
)

// A memory is what is remembered of names, whether they have a feed now or not. Splitter.mu guards verdicts and complaints.
type memory struct {
	verdicts   *lru.Cache[name, verdict]
	complaints *lru.Cache[name, proxy.Reason]   // why there was no feed, as it was logged last
	promised   *lru.Cache[name, hls.Continuity] // to players of HLS
}

// A verdict is why a path has no feed.
type verdict struct {
	err   error
	until time.Time
}

func newMemory() (m memory) {
	m.verdicts, _ = lru.New[name, verdict](rememberPaths) // errs on a size below 1 only
	m.complaints, _ = lru.New[name, proxy.Reason](rememberPaths)
	m.promised, _ = lru.New[name, hls.Continuity](rememberPaths)
	return m
}

// verdict is why a name has no feed; nil if that is not known, or too old.
func (m *memory) verdict(n name) error {
	for _, n := range []name{n, {path: n.path}} { // a path that is stored is so whatever the query
		if v, ok := m.verdicts.Get(n); ok && time.Now().Before(v.until) {
			return v.err
		}
	}
	return nil
}

// judge remembers why a name has no feed.
func (m *memory) judge(n name, why error) {
	if errors.Is(why, errStored) {
		m.verdicts.Add(name{path: n.path}, verdict{why, time.Now().Add(rememberStored)})
		return
	}
	m.verdicts.Add(n, verdict{why, time.Now().Add(rememberRefused)})
}

// complained reports whether the latest complaint of a name had the same reason as this one.
func (m *memory) complained(n name, reason proxy.Reason) bool {
	said, _ := m.complaints.Get(n)
	m.complaints.Add(n, reason)
	return said == reason
}
