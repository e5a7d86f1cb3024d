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
	// tombstoneTTL is how long a deleted or expired entry is remembered after it was written.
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

func (e Entry) hash() uint64 {
	return xxhash.Sum64(fmt.Appendf(nil, "%s\x00%d\x00%d\x00%s", e.Key, e.Version, e.Expires, e.Value))
}

// A table is an immutable set of entries. Its successor shares the shards that have not changed.
type table struct {
	shards               [256]map[string]Entry
	encoded              [256][]byte // the JSON of each shard without brackets; nil until encode needs it
	count                int
	sum                  uint64 // of the entries' hashes
	liveBytes, deadBytes int
	sweepAt              time.Time // before then, no entry expires and no tombstone gets too old
}

func shardOf(key string) uint8 { return uint8(xxhash.Sum64String(key)) }

// get returns the entry of a key, or the zero Entry.
func (t *table) get(key string) Entry { return t.shards[shardOf(key)][key] }

// digest is equal for equal entries.
func (t *table) digest() string { return strconv.FormatUint(t.sum, 16) }

func (t *table) sorted() (all []Entry) {
	for _, shard := range t.shards {
		all = slices.AppendSeq(all, maps.Values(shard))
	}
	slices.SortFunc(all, compareEntries)
	return all
}

// merge returns a table with the later entry of each key, and the given entries that were later.
func (t *table) merge(entries []Entry, now time.Time) (next *table, changed []Entry) {
	next = new(*t)
	var isCopied [len(t.shards)]bool
	for _, e := range entries {
		if compareEntries(e, next.get(e.Key)) <= 0 {
			continue
		}
		if i := shardOf(e.Key); !isCopied[i] {
			next.shards[i], isCopied[i] = maps.Clone(t.shards[i]), true
		}
		next.put(e, now)
		changed = append(changed, e)
	}
	if next.deadBytes > maxTombstoneBytes || !now.Before(next.sweepAt) {
		next = next.sweep(now)
	}
	return next, changed
}

// put stores an entry in a table that is being built.
func (t *table) put(e Entry, now time.Time) {
	i := shardOf(e.Key)
	if old, ok := t.shards[i][e.Key]; ok {
		t.account(old, -1, now)
	} else if t.shards[i] == nil {
		t.shards[i] = map[string]Entry{}
	}
	t.shards[i][e.Key], t.encoded[i] = e, nil
	t.account(e, 1, now)
	due := t.sweepAt
	if !e.IsLive(now) {
		due = time.UnixMicro(e.Version).Add(tombstoneTTL)
	} else if e.Expires != 0 {
		due = time.UnixMilli(e.Expires)
	}
	if due.Before(t.sweepAt) {
		t.sweepAt = due
	}
}

// account adds an entry to the totals, or with a sign of -1 subtracts it.
func (t *table) account(e Entry, sign int, now time.Time) {
	t.count += sign
	t.sum += uint64(sign) * e.hash()
	if e.IsLive(now) {
		t.liveBytes += sign * e.size()
	} else {
		t.deadBytes += sign * e.size()
	}
}

// sweep returns a table without the deleted and expired entries that are too old or too many. The latest write
// never gets too old, because it shows a returning edge that its copy is outdated.
func (t *table) sweep(now time.Time) *table {
	next, deadBytes := &table{sweepAt: now.Add(tombstoneTTL)}, 0
	for _, e := range slices.Backward(t.sorted()) {
		if !e.IsLive(now) {
			deadBytes += e.size()
			isTooOld := next.count > 0 && now.Sub(time.UnixMicro(e.Version)) > tombstoneTTL
			if deadBytes > maxTombstoneBytes || isTooOld {
				continue
			}
		}
		next.put(e, now)
	}
	return next
}

// encode is like Encode for all entries, but encodes only the shards that have changed. Map.mu must be held.
func (t *table) encode() []byte {
	var parts [][]byte
	for i, shard := range t.shards {
		if len(shard) == 0 {
			continue
		}
		if t.encoded[i] == nil {
			t.encoded[i] = bytes.Trim(Encode(slices.Collect(maps.Values(shard))), "[]\n")
		}
		parts = append(parts, t.encoded[i])
	}
	return slices.Concat([]byte("["), bytes.Join(parts, []byte(",\n")), []byte("]\n"))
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
