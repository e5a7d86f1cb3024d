package store

import (
	"fmt"
	"testing"
	"time"
)

// A fakeInfo is a minimal MetadataProvider.
type fakeInfo struct {
	MetadataProvider
	meta    BaseMetadata
	lasting bool
}

func (d *fakeInfo) Record() MetadataRecord { return &d.meta }
func (d *fakeInfo) Lasting() bool          { return d.lasting }

// A fill without readers ends after a timeout that depends on whether its object is reusable.
func TestOrphanedFillEnds(t *testing.T) {
	now := time.Now()
	f := func(what string, o *Object, info fakeInfo, after time.Duration, want bool) {
		t.Helper()
		o.info, o.readers.idleSince = &info, now
		if got := (&Fill{o: o}).isOrphaned(o.meta(), now.Add(after)); got != want {
			t.Errorf("%s after %v: idle = %v", what, after, got)
		}
	}
	stored := fakeInfo{meta: BaseMetadata{Size: 100}, lasting: true}
	growing := fakeInfo{meta: BaseMetadata{Size: -1}, lasting: true}
	never := fakeInfo{meta: BaseMetadata{Size: -1}}
	f("an object that is stored", &Object{}, stored, time.Hour, false)
	f("one that has been purged", &Object{invalid: true}, stored, 3*time.Second, true)
	f("one that has been purged", &Object{invalid: true}, stored, time.Second, false)
	f("one that has been purged and is read", &Object{invalid: true, readers: readerSet{count: 1}}, stored,
		time.Hour, false)
	f("one of unknown size", &Object{}, growing, 20*time.Second, false)
	f("one of unknown size", &Object{}, growing, 40*time.Second, true)
	f("one of unknown size and no use", &Object{}, never, 3*time.Second, true)
}

func (*fakeInfo) Weight() int64 { return 500 }

// A slow viewer's first read of a chunk does not promote it in 2Q, but a second request does.
func TestLateReadDoesNotPromoteChunk(t *testing.T) {
	f := func(again, want bool) {
		t.Helper()
		ram, err := NewRAM(8<<20, 64<<10, "2q")
		if err != nil {
			t.Fatal(err)
		}
		defer ram.Close()
		add := func(name string) *Object {
			o := &Object{}
			o.Init(&Tiers{RAM: ram}, &fakeInfo{meta: BaseMetadata{Size: 64 << 10, Chunk: 64 << 10}}, name)
			o.Touch(time.Unix(1, 0))
			c := ram.Alloc(64<<10, 500, 64<<10, nil)
			c.Advance(64 << 10)
			o.mu.Lock()
			o.slot(0).ram = c
			evicted := o.addComplete(0, c)
			o.mu.Unlock()
			Evict(evicted)
			return o
		}
		video := add("film")
		for i := range 24 { // adds most of the recent queue's 2 MiB
			add(fmt.Sprint(i))
		}
		if again {
			video.Touch(time.Unix(9, 0))
		}
		r := video.NewReader(0, -1)
		defer r.Close()
		if p, err := r.Next(t.Context()); err != nil {
			t.Fatal(err)
		} else {
			p.Close()
		}
		shard := ram.index.shardOf(video.indexID(0))
		if _, promoted := shard.frequent.lru.Peek(video.indexID(0)); promoted != want {
			t.Errorf("requested again: %v, promoted: %v", again, promoted)
		}
	}
	f(false, false)
	f(true, true)
}

// The slots of a continuous stream must not grow with the bytes that have passed through it.
func TestEmptySlotsAreReused(t *testing.T) {
	o := &Object{}
	for n := range 10_000 {
		o.slot(n).disk = true
		if n >= 4 {
			o.slot(n - 4).disk = false
		}
	}
	if cap(o.slots) > 16 || !o.peek(9996).disk || o.peek(9995).disk {
		t.Errorf("%d slots for 4 chunks: %+v", cap(o.slots), o.slots)
	}
}
