package store

import "weir/proxy/sys/host"

// reservedSpace returns how many bytes to keep free on a file system of the given size: 2%, but between 1 MiB and 1
// GiB.
func reservedSpace(total int64) int64 { return min(max(total/50, 1<<20), 1<<30) }

// shortfall returns how many bytes must be freed before a file of the given size fits without using the reserved space.
func (d *Disk) shortfall(weight int64) int64 {
	free, total := d.fs.free(d.o.Dir)
	return weight + reservedSpace(total) - free
}

// evictIfFull evicts files if the file system is nearly full, even if other programs filled it. It evicts at most twice
// the new file's size, because some file systems report freed space late.
func (d *Disk) evictIfFull(weight int64) {
	if short := d.shortfall(weight); short > 0 {
		d.shed(min(short, 2*weight))
	}
}

// shed evicts about n bytes, and returns the number of files.
func (d *Disk) shed(n int64) int { return d.evict(func() []diskFileRef { return d.index.shed(n) }) }

// evict deletes the files that take drops from the eviction index, and returns their number. take runs with mu held.
func (d *Disk) evict(take func() []diskFileRef) int {
	var evicted []diskFileRef
	d.locked(func() {
		evicted = take()
		for _, s := range evicted {
			d.files.evicted[s.name()] = true
		}
	})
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
	return len(evicted)
}

// maxFullRetries is how often a write that failed for lack of space is retried after evicting files.
const maxFullRetries = 3

// createEvicting creates a file, and evicts others and retries on ENOSPC or EDQUOT. Quotas and concurrent writers can
// cause these although the file system reported free space.
func (d *Disk) createEvicting(f *chunkFile, h *fileHeader, head, body []byte) error {
	err := d.create(h, head, body)
	for range maxFullRetries {
		if !host.IsDiskFull(err) {
			break
		}
		d.index.remove(f.key()) // do not evict the new file itself
		evicted := d.shed(2 * h.size())
		if d.makeRoom(f, h.size()) > 0 || evicted == 0 {
			break
		}
		err = d.create(h, head, body)
	}
	return err
}

// Save is like the function Save for a file in the directory of the disk tier. On a full disk, it evicts chunks first.
func (d *Disk) Save(file string, v any) error {
	const room = 1 << 20
	err := Save(file, v)
	for i := 0; i < maxFullRetries && host.IsDiskFull(err) && d.shed(room<<i) > 0; i++ {
		err = Save(file, v)
	}
	return err
}
