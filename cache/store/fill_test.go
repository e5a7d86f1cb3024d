package store

import (
	"fmt"
	"testing"
	"time"
)

// A described object is one of a test.
type described struct {
	ObjectInfo
	meta    Meta
	lasting bool
}

func (d *described) Record() Record { return &d.meta }
func (d *described) Lasting() bool  { return d.lasting }

// When an idle fill ends.
func TestIdle(t *testing.T) {
	now := time.Now()
	f := func(what string, o *Object, is described, after time.Duration, want bool) {
		t.Helper()
		o.is, o.audience.left = &is, now
		if got := (&Fill{o: o}).idle(o.meta(), now.Add(after)); got != want {
			t.Errorf("%s after %v: idle = %v", what, after, got)
		}
	}
	stored := described{meta: Meta{Size: 100}, lasting: true}
	growing := described{meta: Meta{Size: -1}, lasting: true}
	never := described{meta: Meta{Size: -1}}
	f("an object that is stored", &Object{}, stored, time.Hour, false)
	f("one that has been purged", &Object{dead: true}, stored, 3*time.Second, true)
	f("one that has been purged", &Object{dead: true}, stored, time.Second, false)
	f("one that has been purged and is read", &Object{dead: true, audience: audience{readers: 1}}, stored, time.Hour, false)
	f("one of unknown size", &Object{}, growing, 20*time.Second, false)
	f("one of unknown size", &Object{}, growing, 40*time.Second, true)
	f("one of unknown size and no use", &Object{}, never, 3*time.Second, true)
}

func (*described) Weight() int64 { return 500 }

// A viewer who is late to read what was fetched for them makes nothing popular. One who asks for it again does.
func TestLateReader(t *testing.T) {
	f := func(again, want bool) {
		t.Helper()
		ram, err := NewRAM(8<<20, 64<<10, "2q")
		if err != nil {
			t.Fatal(err)
		}
		defer ram.Close()
		come := func(name string) *Object {
			o := &Object{}
			o.Init(&Tiers{RAM: ram}, &described{meta: Meta{Size: 64 << 10, Chunk: 64 << 10}}, name)
			o.Touch(time.Unix(1, 0))
			c := ram.Alloc(64<<10, 500, 64<<10, nil)
			c.Advance(64 << 10)
			o.mu.Lock()
			o.slot(0).ram = c
			gone := o.completed(0, c)
			o.mu.Unlock()
			Evict(gone)
			return o
		}
		film := come("film")
		for i := range 24 { // most of the queue of a quarter goes by
			come(fmt.Sprint(i))
		}
		if again {
			film.Touch(time.Unix(9, 0))
		}
		r := film.NewReader(0, -1)
		defer r.Close()
		if p, err := r.Next(t.Context()); err != nil {
			t.Fatal(err)
		} else {
			p.Close()
		}
		shard := ram.index.of(film.item(0))
		if _, popular := shard.frequent.lru.Peek(film.item(0)); popular != want {
			t.Errorf("asked for again: %v, then popular: %v", again, popular)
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
