package store

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A fakeOwner is a ChunkOwner with one chunk to write to disk.
type fakeOwner struct {
	*testRecord
	c  atomic.Pointer[Chunk] // nil once evicted from RAM
	ok atomic.Bool           // the chunk is on disk
}

func (p *fakeOwner) Record() MetadataRecord { return p.testRecord }
func (p *fakeOwner) Evicted(int, *Chunk)    {}

func (p *fakeOwner) Written(_ int, ok bool) bool {
	p.ok.Store(ok)
	return true
}

func (p *fakeOwner) Unwritten(int) (*Chunk, bool) {
	c := p.c.Load()
	if c != nil {
		c.Pin()
	}
	return c, !p.ok.Load()
}

// writeObjects queues n single-chunk objects for writing.
func (r *testDisk) writeObjects(n int) (all []*fakeOwner) {
	r.t.Helper()
	memory, err := NewRAM(16<<20, 1<<20, "lru")
	if err != nil {
		r.t.Fatal(err)
	}
	for range n {
		p := &fakeOwner{testRecord: diskMetaOf(newDiskID())}
		c, _ := memory.TryAlloc(300_000, 0, 0)
		c.Advance(len(c.AvailableBuffer()))
		c.Attach()
		p.c.Store(c)
		r.Write(p, 0, c)
		all = append(all, p)
	}
	return all
}

// Chunks that a busy disk rejects are written later.
func TestBusyDiskCatchesUp(t *testing.T) {
	t.Parallel()
	resume := make(chan struct{})
	r := startDisk(t, DiskOptions{Dir: t.TempDir(), Queue: 1 << 20}, func(d *Disk) {
		d.fs.rename = func(from, to string) error { <-resume; return os.Rename(from, to) }
	})
	all := r.writeObjects(20)
	if r.Postponed() == 0 {
		t.Error("no write was postponed")
	}
	close(resume)
	for _, p := range all {
		r.eventually("all is on disk", p.ok.Load)
	}
	if n := r.Failures(); n > 0 {
		t.Errorf("%d failures", n)
	}
}

// A postponed chunk that leaves RAM before it is written counts as a disk failure.
func TestChunkEvictedBeforeWriteCountsAsFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := startDisk(t, DiskOptions{Dir: t.TempDir()})
		r.backoff.pause(os.ErrDeadlineExceeded)
		before := r.Failures()
		p := r.writeObjects(1)[0]
		if n := r.Postponed(); n != 1 {
			t.Errorf("%d chunks are to be written later, want 1", n)
		}
		p.c.Store(nil)
		r.eventually("a failure is counted", func() bool {
			time.Sleep(time.Millisecond)
			r.FlushBacklog()
			return r.Failures() > before
		})
	})
}

func TestBacklogIsBounded(t *testing.T) {
	var b writeRetryBacklog
	for n := range backlogLen + 1 {
		if got := b.add(writeBacklogEntry{n: n}); got != (n < backlogLen) {
			t.Fatalf("add of chunk %d = %v", n, got)
		}
	}
}
