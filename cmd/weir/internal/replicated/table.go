package replicated

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	// tombstoneTTL is how long a deleted or expired entry is remembered after it was written. An edge that returns with
	// an older copy after that brings the entry back.
	tombstoneTTL = 30 * 24 * time.Hour
	// maxTombstoneBytes limits the deleted and expired entries. The oldest are dropped.
	maxTombstoneBytes = 2 << 20
	// maxLiveBytes limits the entries that Set accepts. Writes on different edges can together exceed it, and are merged
	// up to maxMergedBytes.
	maxLiveBytes   = 4 << 20
	maxMergedBytes = 4 * maxLiveBytes
	// entryOverhead is about the size of an entry's JSON without its key and value.
	entryOverhead = 64
)

// An Entry is the latest write of one key.
type Entry struct {
	Key     string `json:"key"`
	Value   string `json:"value,omitempty"`   // empty if the key was deleted
	Version int64  `json:"version"`           // Unix microseconds, or more to exceed the version that it replaced
	Expires int64  `json:"expires,omitempty"` // Unix milliseconds; 0 for never
}

// IsLive reports whether the entry is neither deleted nor expired.
func (e Entry) IsLive(now time.Time) bool {
	return e.Value != "" && (e.Expires == 0 || now.UnixMilli() < e.Expires)
}

func (e Entry) size() int { return len(e.Key) + len(e.Value) + entryOverhead }

// compareEntries is a total order by version, so that all edges resolve concurrent writes alike.
func compareEntries(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Version, b.Version), cmp.Compare(a.Key, b.Key), cmp.Compare(b.Value, a.Value),
		cmp.Compare(a.Expires, b.Expires))
}

// A table is an immutable set of entries.
type table struct {
	entries   map[string]Entry
	digest    string // equal for equal entries
	liveBytes int
}

// merge returns a table with the later entry of each key, and the given entries that were later.
func (t *table) merge(entries []Entry, now time.Time) (next *table, changed []Entry) {
	next = &table{entries: make(map[string]Entry, len(t.entries))}
	maps.Copy(next.entries, t.entries)
	for _, e := range entries {
		if old, ok := next.entries[e.Key]; !ok || compareEntries(e, old) > 0 {
			next.entries[e.Key] = e
			changed = append(changed, e)
		}
	}
	next.dropTombstones(now)
	var sum uint64
	var b []byte
	for _, e := range next.entries {
		b = strconv.AppendInt(append(append(b[:0], e.Key...), 0), e.Version, 10)
		b = strconv.AppendInt(append(b, 0), e.Expires, 10)
		b = append(append(b, 0), e.Value...)
		sum += xxhash.Sum64(b)
		if e.IsLive(now) {
			next.liveBytes += e.size()
		}
	}
	next.digest = strconv.FormatUint(sum, 16)
	return next, changed
}

// dropTombstones removes the deleted and expired entries that are too old or too many.
func (t *table) dropTombstones(now time.Time) {
	var dead []Entry
	for _, e := range t.entries {
		if !e.IsLive(now) {
			dead = append(dead, e)
		}
	}
	slices.SortFunc(dead, compareEntries)
	size := 0
	for _, e := range slices.Backward(dead) {
		if size += e.size(); size > maxTombstoneBytes || now.Sub(time.UnixMicro(e.Version)) > tombstoneTTL {
			delete(t.entries, e.Key)
		}
	}
}

// Encode returns entries as JSON, which is the format both between edges and on disk.
func Encode(entries []Entry) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false) // URLs contain "&"
	enc.Encode(entries)      //nolint:errcheck // has no value that can fail
	return b.Bytes()
}

// Decode parses the result of Encode.
func Decode(b []byte) (entries []Entry, err error) {
	if err := json.Unmarshal(b, &entries); err != nil {
		return nil, err
	}
	for i, e := range entries {
		if e.Key == "" || e.Version <= 0 || e.Version >= 1<<62 {
			return nil, fmt.Errorf("entry %d has no valid key and version", i+1)
		}
	}
	return entries, nil
}
