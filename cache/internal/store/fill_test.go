package store

import (
	"fmt"
	"testing"
	"testing/synctest"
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
func (d *fakeInfo) Endless() bool          { return false }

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
		shard := ram.index.(*evictionIndex[RAMEntry]).shardOf(video.indexID(0))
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

// A fill that waits for its readers resumes when one has caught up, or both would wait forever.
func TestPacedFillResumes(t *testing.T) {
	const lead = 1 << 20
	f := func(after string, catchUp func(*testing.T, *Object, *Reader)) {
		synctest.Test(t, func(t *testing.T) {
			ram, err := NewRAM(4<<20, 64<<10, "lru")
			if err != nil {
				t.Fatal(err)
			}
			defer ram.Close()
			o, fill, resumed := &Object{}, &Fill{From: lead, To: -1}, make(chan struct{}, 1)
			o.Init(&Tiers{RAM: ram}, &fakeInfo{meta: BaseMetadata{Size: 8 << 20, Chunk: 64 << 10, Sliced: true}}, "a")
			fill.Begin(o)
			o.NewReader(0, -1) // stalls
			r := o.NewReader(0, -1)
			go func() {
				fill.pace(t.Context())
				resumed <- struct{}{}
			}()
			synctest.Wait()
			catchUp(t, o, r)
			synctest.Wait()
			if len(resumed) == 0 {
				t.Errorf("the fill still waits after %s", after)
			}
		})
	}
	f("another fill was paced", func(t *testing.T, o *Object, r *Reader) {
		other := &Fill{To: -1}
		other.Begin(o)
		other.pace(t.Context())
		o.mu.Lock()
		defer o.mu.Unlock()
		r.advance(lead)
	})
	f("the reader has bypassed the cache", func(t *testing.T, _ *Object, r *Reader) {
		r.Detach()
		synctest.Wait()
		r.Skip(lead)
		go r.Next(t.Context())
	})
}
