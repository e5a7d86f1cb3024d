package timeshift

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"weir/proxy/sys/host"
)

// slowWriteTimeout is how long a write may take before it is reported, since it may never return.
const slowWriteTimeout = 10 * time.Second

var (
	errNotOwner = errors.New("this process does not write to a time-shift directory")
	errSlowDisk = fmt.Errorf("the disk has not completed a write for %v", slowWriteTimeout)

	contentBuffers = sync.Pool{New: func() any { return new([]byte) }}
)

// An appender writes the segments of one rendition. It belongs to one goroutine. It keeps no descriptor between
// segments, so that its file frees its space as soon as it is deleted.
type appender struct {
	archive   *Archive
	stream    *stream
	rendition string
	since     time.Time
	file      *localFile // nil if the next segment starts one
}

// newAppender returns an appender once this process owns the directory, or errNotOwner if it never will again. since is
// when the recording began: of overlapping ones, the older wins.
func (a *Archive) newAppender(ctx context.Context, path, rendition string, since time.Time) (*appender, error) {
	if _, ok := parseFileName(fileName{rendition: rendition}.String()); !ok {
		return nil, fmt.Errorf("invalid rendition name %q", rendition)
	}
	select {
	case <-a.locked:
	case <-a.closing.Done():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	window := a.Keeps(path)
	a.deleting.Lock() // or expire may remove the directory that is about to be used
	defer a.deleting.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closing.Err() != nil {
		return nil, errNotOwner
	}
	s := a.streams[path]
	if s == nil {
		s = &stream{path: path, ruled: window, window: window, ruledAt: time.Now()}
		a.streams[path] = s
	}
	s.appenders++
	a.appenders++
	return &appender{archive: a, stream: s, rendition: rendition, since: since}, nil
}

func (a *Archive) dirOf(stream string) string { return filepath.Join(a.cfg.Dir, directoryOf(stream)) }

// append stores a segment, whose content is in pieces. When it returns, the segment can be read, and survives the end
// of the process. It reports its failures, so the caller need not.
func (p *appender) append(s *Segment, content [][][]byte) error {
	a := p.archive
	var isOwner bool
	a.update(func() { a.writers, isOwner = a.writers+1, a.isOwner })
	defer a.update(func() { a.writers-- })
	if !isOwner {
		return errNotOwner
	}
	defer time.AfterFunc(slowWriteTimeout, func() { a.fail(p.stream.path, errSlowDisk, 0) }).Stop()
	buffer := contentBuffers.Get().(*[]byte)
	defer contentBuffers.Put(buffer)
	*buffer = appendContent((*buffer)[:0], content)

	err := p.store(s, *buffer)
	if host.IsDiskFull(err) {
		a.noteFullDisk()
	}
	if err != nil {
		a.fail(p.stream.path, err, s.Duration)
	}
	return err
}

func (p *appender) store(s *Segment, content []byte) error {
	a, window := p.archive, p.archive.Keeps(p.stream.path)
	entry, err := encodeEntry(s, content)
	if err != nil {
		return err
	}
	if len(content) > maxSegmentSize {
		return fmt.Errorf("a segment of %d bytes is too large", len(content))
	}
	f, x, head := p.claimFile(s, window), index{}, entry
	charge := int64(len(content))
	if f != nil {
		x = *f.index
	} else {
		if head, err = encodeHeader(p.stream.path, window, s.Format); err != nil {
			return err
		}
		name := fileName{rendition: p.rendition, start: s.Start.UnixNano(), since: p.since.UnixNano()}
		ref := &fileRef{stream: p.stream.path, dir: a.dirOf(p.stream.path), fileName: name}
		f, head = &localFile{file: file{fileRef: ref}}, append(head, entry...)
		charge += footerSize + fileOverhead
	}
	charge += 2 * int64(len(head)) // the index repeats it
	if err := a.reserve(charge, a.budget.Load()); err != nil {
		p.abandon(f, 0)
		return err
	}
	if err := p.write(f, head, content); err != nil {
		p.abandon(f, charge)
		return err
	}
	offset := int64(len(head) - len(entry))
	if f.index != nil {
		offset = x.last().extent.end()
	}
	stored, _ := cutEntry(entry, offset)
	stored.Format, stored.file = s.Format, f.fileRef
	p.commit(f, &index{append(x.encoded, head...), append(x.segments, stored)}, charge)
	return nil
}

// claimFile marks the current file as busy and returns it, if s belongs in it. Otherwise it closes the file.
func (p *appender) claimFile(s *Segment, window time.Duration) *localFile {
	a, f := p.archive, p.file
	a.mu.Lock()
	defer a.mu.Unlock()
	if f == nil || f.isBusy || f.isUnreadable() { // a busy one has been deleted, or is being inspected
		p.closeFile()
		return nil
	}
	last := f.index.last()
	continues := s.Format == last.Format && s.Number == last.Number+1 && s.Start.Sub(last.End()).Abs() < maxHole
	// Files are deleted whole, so each is a small part of its window and of its share of the budget.
	isLong := time.Duration(s.Start.UnixNano()-f.start) >= min(max(window/20, 10*time.Second), 5*time.Minute)
	isLarge := f.charged >= a.budget.Load()/int64(16*a.appenders) || len(f.index.encoded) > maxIndexSize/2
	if isLong || isLarge || !continues {
		p.closeFile()
		return nil
	}
	f.isBusy = true
	return f
}

// write adds to a file, and creates it if it has no index yet. A new file is deleted if that fails.
func (p *appender) write(f *localFile, head, content []byte) error {
	flags := os.O_WRONLY | os.O_APPEND
	if f.index == nil {
		flags |= os.O_CREATE | os.O_EXCL
		if err := os.MkdirAll(f.dir, 0o700); err != nil {
			return err
		}
	}
	out, err := os.OpenFile(f.path(), flags, 0o600)
	if err != nil {
		return err
	}
	if _, err = p.archive.disk.write(out, head); err == nil {
		_, err = p.archive.disk.write(out, content)
	}
	if err = errors.Join(err, out.Close()); err != nil && f.index == nil {
		os.Remove(f.path()) //nolint:errcheck // the next start tries again
	}
	return err
}

// commit publishes the new index of a file, for which charge has been reserved.
func (p *appender) commit(f *localFile, x *index, charge int64) {
	a, s := p.archive, p.stream
	a.counters.written.Add(x.last().extent.size)
	a.mu.Lock()
	defer a.mu.Unlock()
	if f.index == nil {
		s.add(f)
	}
	p.file, f.index, f.charged, f.isOpen, f.isBusy = f, x, f.charged+charge, true, false
	s.failure.noteSuccess()
	a.changed(s)
}

// abandon ends a file after a failure. What has been written of the segment stays charged until sealing cuts it off.
func (p *appender) abandon(f *localFile, charge int64) {
	p.archive.update(func() {
		if f.index == nil {
			p.archive.used -= charge
		}
		f.charged, f.isBusy = f.charged+charge, false
		p.closeFile()
	})
}

// closeFile leaves the current file to be sealed. Archive.mu must be held.
func (p *appender) closeFile() {
	if p.file != nil {
		p.file.isOpen, p.file = false, nil
	}
}

// close ends the appender. It does not block, and must be called once.
func (p *appender) close() {
	p.archive.update(func() {
		p.closeFile()
		p.stream.appenders--
		p.archive.appenders--
	})
}
