package store

import (
	"errors"
	"syscall"
)

// spare is what eviction keeps free on a file system of some size, in bytes: a fiftieth, from 1 MiB to 1 GiB.
func reservedSpace(total int64) int64 { return min(max(total/50, 1<<20), 1<<30) }

// short returns how many bytes the file system lacks for a file more, beside what is kept free.
func (d *Disk) shortfall(weight int64) int64 {
	free, total := d.fs.free(d.o.Dir)
	return weight + reservedSpace(total) - free
}

// slim lets the oldest files go where the file system is nearly full, whoever has filled it. For one that
// comes it removes no more than twice as much: some systems need a while until what has gone is free.
func (d *Disk) evictIfFull(weight int64) {
	if short := d.shortfall(weight); short > 0 {
		d.evict(d.index.shed(min(short, 2*weight)))
	}
}

// expel removes files that the index has given up.
func (d *Disk) evict(evicted []fileRef) {
	for _, s := range evicted {
		f := d.resolveEvicted(s)
		if f == nil {
			continue
		}
		var owned bool
		d.locked(func() { owned = d.markRemoving(f, true) })
		if owned {
			d.removeFile(f)
		}
	}
}

// fullTries is how often older files make room for one that the system has refused for want of it.
const maxFullRetries = 3

// squeezeIn is create on a disk that may be full: by a quota, or by what others write meanwhile.
func (d *Disk) createEvicting(f *diskFile, h *fileHeader, head, body []byte) error {
	err := d.create(h, head, body)
	for range maxFullRetries {
		if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
			break
		}
		d.index.remove(f.key()) // it is not to go for itself
		evicted := d.index.shed(2 * h.size())
		d.evict(evicted)
		if d.makeRoom(f, h.size()) > 0 || len(evicted) == 0 {
			break
		}
		err = d.create(h, head, body)
	}
	return err
}
