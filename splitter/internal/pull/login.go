package pull

import (
	"fmt"
	"hash/maphash"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// Many cameras lock out an address after a few failed logins, so a refused login is not repeated at once.
const (
	minLoginDelay = 10 * time.Second // the delay while viewers request the stream
	maxLoginDelay = 5 * time.Minute  // without viewers, the delay doubles up to this
)

// maxRefusedLogins is large enough for every source of a large configuration to have a wrong password.
const maxRefusedLogins = 1 << 16

// loginBackoff remembers the logins that origins have refused. It outlives feeds, and covers every kind of source.
type loginBackoff struct {
	seed    maphash.Seed
	refused *lru.Cache[uint64, refusedLogin] // by loginKey
}

type refusedLogin struct {
	err   error
	at    time.Time
	delay time.Duration
}

func newLoginBackoff() *loginBackoff {
	b := &loginBackoff{seed: maphash.MakeSeed()}
	b.refused, _ = lru.New[uint64, refusedLogin](maxRefusedLogins) // fails only for a size below 1
	return b
}

// loginKey hashes the link's origin, URL and headers. They include all credentials, so a corrected password is tried at
// once. They also include the path and the query, so that a viewer who requests a forbidden stream cannot block the
// origin's other streams.
func (b *loginBackoff) loginKey(l *proxy.Link) uint64 {
	return maphash.String(b.seed, fmt.Sprintln(l.Origin, l.URL, l.Header))
}

// check returns the origin's last refusal if it is too early to repeat the login of l. demanded is when a viewer was
// last turned away by a refused login; if that was after this refusal, the delay drops to minLoginDelay.
func (b *loginBackoff) check(l *proxy.Link, demanded time.Time) error {
	last, ok := b.refused.Get(b.loginKey(l))
	if !ok {
		return nil
	}
	if !demanded.Before(last.at) {
		last.delay = minLoginDelay
	}
	if time.Since(last.at) < last.delay {
		return last.err
	}
	return nil
}

// record notes the outcome of a login over l. Errors other than a refused login are ignored.
func (b *loginBackoff) record(l *proxy.Link, err error) {
	switch key := b.loginKey(l); {
	case err == nil:
		b.refused.Remove(key)
	case l.Mark == "" && live.IsLoginRefused(err):
		last, _ := b.refused.Get(key)
		b.refused.Add(key, refusedLogin{err, time.Now(), min(max(2*last.delay, minLoginDelay), maxLoginDelay)})
	}
}
