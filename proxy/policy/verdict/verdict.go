// Package verdict remembers which viewers an origin has accepted, so that they can share media that the edge fetches
// once. The cache and the splitter ask the origin in their own protocols. A [Table] decides when they must, and who
// continues while the origin does not answer.
package verdict

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// TTL is how long an origin's verdict stands.
	TTL = 30 * time.Second
	// Grace is how long after that an accepted viewer continues while the origin gives no verdict.
	Grace = 5 * time.Minute
	// RetryDelay is the time between two checks of one viewer while the origin gives no verdict.
	RetryDelay = 2 * time.Second

	// MaxEntries bounds the verdicts of a Table, which take about 250 bytes each. A viewer whose verdict has been
	// evicted is checked again.
	MaxEntries = 1 << 17
	// MaxRenewals bounds the pending renewals of a Table. Beyond it, a viewer is checked once its verdict has expired.
	MaxRenewals = 1024

	// renewalMargin is the least time that a renewal has before the verdict expires.
	renewalMargin = 2 * time.Second
)

// A Key says whom a verdict admits, and to what. A Table keeps only its hash.
type Key struct {
	Addr        netip.Addr
	Credentials string // all that the origin gets from the viewer, and may check
	Scope       string // a rendition, a file or a live stream
}

// A Digest is the hash of a Key. It is the same in every process.
type Digest [16]byte

func (k Key) digest() Digest {
	ip := k.Addr.As16()
	b := append(make([]byte, 0, 512), ip[:]...)
	b = append(binary.AppendUvarint(b, uint64(len(k.Scope))), k.Scope...)
	sum := sha256.Sum256(append(b, k.Credentials...))
	return Digest(sum[:])
}

type entry struct {
	expires    time.Time
	usedAt     time.Time
	failedAt   time.Time     // of the last check, if that has given no verdict
	maxPause   time.Duration // between two uses
	isRenewing bool
}

func (e entry) isInGrace(now time.Time) bool { return now.Before(e.expires.Add(Grace)) }

func (e entry) admits(now time.Time) bool {
	isUnanswered := e.isRenewing || now.Sub(e.failedAt) < TTL
	return now.Before(e.expires) || isUnanswered && e.isInGrace(now)
}

// isDue reports whether the viewer's next request may be too late for a renewal. Renewals are as late as that allows,
// because an origin that ignores Range sends a whole segment for each.
func (e entry) isDue(now time.Time) bool {
	return !e.isRenewing && now.Sub(e.failedAt) >= RetryDelay && e.expires.Sub(now) < e.maxPause+renewalMargin
}

// A Table holds acceptances. It is safe for concurrent use.
type Table struct {
	mu       sync.Mutex
	entries  simplelru.LRUCache[Digest, entry]
	renewals int
}

// NewTable returns an empty Table.
func NewTable() *Table {
	entries, _ := simplelru.NewLRU[Digest, entry](MaxEntries, nil) // fails only for a size below 1
	return &Table{entries: entries}
}

// A Record is an acceptance on its way to the new process of an upgrade.
type Record struct {
	Digest  Digest
	Expires time.Time
}

// Export returns all acceptances, the least recently used first.
func (t *Table) Export() (all []Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.entries.Keys() {
		e, _ := t.entries.Peek(d)
		all = append(all, Record{d, e.expires})
	}
	return all
}

// Import adds the result of Export.
func (t *Table) Import(all []Record) {
	for _, r := range all {
		t.accept(r.Digest, r.Expires)
	}
}

// Len returns the number of verdicts, including expired ones.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries.Len()
}

// update changes the entry of k, if there is one.
func (t *Table) update(k Key, change func(e *entry, now time.Time)) {
	d := k.digest()
	t.mu.Lock()
	defer t.mu.Unlock()
	if e, ok := t.entries.Get(d); ok {
		change(&e, time.Now())
		t.entries.Add(d, e)
	}
}

// Accept records that the origin has accepted k until the given time.
func (t *Table) Accept(k Key, expires time.Time) { t.accept(k.digest(), expires) }

func (t *Table) accept(d Digest, expires time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, _ := t.entries.Get(d)
	if expires.After(e.expires) {
		e.expires, e.usedAt, e.failedAt = expires, time.Now(), time.Time{}
		t.entries.Add(d, e)
	}
}

// Revoke records that the origin has refused k.
func (t *Table) Revoke(k Key) {
	d := k.digest()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries.Remove(d)
}

// Fail records that a check has given no verdict, and reports whether the viewer may continue.
func (t *Table) Fail(k Key) (mayContinue bool) {
	t.update(k, func(e *entry, now time.Time) { e.failedAt, mayContinue = now, e.isInGrace(now) })
	return mayContinue
}

// IsInGrace reports whether the viewer would continue after a check without a verdict.
func (t *Table) IsInGrace(k Key) (isInGrace bool) {
	t.update(k, func(e *entry, now time.Time) { isInGrace = e.isInGrace(now) })
	return isInGrace
}

// Use records a request of the viewer, and reports whether it is admitted without a check. expires has passed if that
// is only because the origin has not answered.
func (t *Table) Use(k Key) (expires time.Time, isAdmitted bool) {
	t.update(k, func(e *entry, now time.Time) {
		expires, isAdmitted = e.expires, e.admits(now)
		e.maxPause, e.usedAt = min(max(e.maxPause, now.Sub(e.usedAt)), TTL/2), now
	})
	return expires, isAdmitted
}

// BeginRenewal returns nil unless the caller should now check an admitted viewer in the background. It then records
// the result with Accept, Revoke or Fail, and calls end. The viewer is admitted until then, so the check needs a
// timeout.
func (t *Table) BeginRenewal(k Key) (end func()) {
	t.update(k, func(e *entry, now time.Time) {
		if e.admits(now) && e.isDue(now) && t.renewals < MaxRenewals {
			e.isRenewing = true
			t.renewals++
			end = func() { t.endRenewal(k) }
		}
	})
	return end
}

func (t *Table) endRenewal(k Key) {
	t.update(k, func(e *entry, _ time.Time) { e.isRenewing = false })
	t.mu.Lock()
	defer t.mu.Unlock()
	t.renewals--
}
