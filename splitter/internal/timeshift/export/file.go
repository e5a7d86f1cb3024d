package export

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/event"
	"weir/proxy/sys/host"
	"weir/proxy/sys/osfile"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/timeshift/replay"
)

const tempSuffix = ".part"

var errWindowChanged = errors.New("the recording has changed while it was read")

func (j *job) request(r timeshift.Range) *replay.Request {
	return &replay.Request{Stream: j.path, Range: r, IsMP4: true, IsExport: true, IsFinal: j.isFinal}
}

// export writes the first file of a range.
func (e *Exporter) export(ctx context.Context, j *job, w *timeshift.Window, r timeshift.Range) error {
	if limit := r.Start.Add(j.length); r.End.After(limit) {
		r.End = lastKeyframe(ctx, w, timeshift.Range{Start: r.Start.Add(j.length / 2), End: limit})
	}
	req := j.request(r)
	clip, err := e.prepare(ctx, req)
	if err != nil && !errors.Is(err, replay.ErrNotRecorded) {
		return err
	}
	after, err := req.Window(ctx, e.cfg.Archive)
	if err != nil {
		return err
	}
	ranges := rangeSet(w.Stored(req.Range))
	if len(ranges.without(after.Stored(req.Range))) > 0 { // the clip may lack what a lost edge has
		return errWindowChanged
	}
	if clip == nil { // a sliver between two exports, or only damaged segments
		e.update(func() { j.markDone(ranges) })
		return nil
	}
	if err := e.save(); err != nil { // with the ID, the next process finds what a crash has left
		return err
	}
	hash := sha256.Sum256([]byte(e.ledger.ID + j.path))
	temp := filepath.Join(j.dir, fmt.Sprintf(".weir-%x%s", hash[:8], tempSuffix))
	if err := writeClip(ctx, temp, clip); err != nil {
		return err
	}
	e.update(func() { j.Staged = &stagedFile{temp, filepath.Join(j.dir, clip.FileName()), after.Stored(req.Range)} })
	return e.publish(j)
}

// lastKeyframe returns the start of the last segment in r that begins with a keyframe, or else the end of r.
func lastKeyframe(ctx context.Context, w *timeshift.Window, r timeshift.Range) time.Time {
	for _, name := range w.Renditions() {
		all, _ := w.Segments(ctx, name, r) // the clip gets the error too
		for i := len(all) - 1; i > 0 && name != hls.AudioMember; i-- {
			if all[i].IsKey && !all[i].IsGap {
				return all[i].Start
			}
		}
	}
	return r.End
}

// prepare returns the clip of a request as MP4, or else as MPEG-TS. If neither can carry all codecs, it ends the
// request where those change.
func (e *Exporter) prepare(ctx context.Context, req *replay.Request) (*replay.Clip, error) {
	clip, err := replay.NewClip(ctx, e.cfg.Archive, *req)
	if !isUnsupported(err) {
		return clip, err
	}
	change, hasChange := errors.AsType[replay.ChangeError](err)
	req.IsMP4 = false
	clip, err = replay.NewClip(ctx, e.cfg.Archive, *req)
	isIncomplete := isUnsupported(err) || err == nil && clip.LacksTracks()
	if hasChange && isIncomplete {
		req.IsMP4, req.Range.End = true, change.At
		return replay.NewClip(ctx, e.cfg.Archive, *req)
	}
	return clip, err
}

func isUnsupported(err error) bool {
	return err != nil && proxy.Refused(err).Reason == proxy.UnsupportedCodec
}

// writeClip does not begin a file that cannot fit. On a shared disk, the windows would shrink to make room for it.
func writeClip(ctx context.Context, name string, clip *replay.Clip) error {
	dir := filepath.Dir(name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) { // a crash leaves one
		return err
	}
	if free, _ := host.DiskSpace(dir); free < clip.Size {
		return fmt.Errorf("writing %d bytes to %s: %w", clip.Size, dir, syscall.ENOSPC)
	}
	defer osfile.SyncDir(dir) //nolint:errcheck // a lost temporary file is written again
	return writeFile(name, clip.NewReader(ctx, func(int) {}))
}

// writeFile writes and flushes a temporary file, and deletes it if that fails.
func writeFile(name string, from io.Reader) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, from); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		os.Remove(name) //nolint:errcheck // the next attempt replaces it
	}
	return err
}

// publish gives the staged file its name, with a number if that is taken. It can resume after a crash at any step.
func (e *Exporter) publish(j *job) error {
	f := j.Staged
	ext := filepath.Ext(f.Name)
	base := strings.TrimSuffix(f.Name, ext)
	for n := 2; isOtherFile(f.Temp, f.Name); n++ {
		f.Name = fmt.Sprintf("%s-%d%s", base, n, ext)
	}
	if err := e.save(); err != nil {
		return err
	}
	if err := renameNew(f.Temp, f.Name); err != nil {
		e.update(func() { j.Staged = nil }) // it is written again
		return errors.Join(err, e.save())
	}
	osfile.SyncDir(filepath.Dir(f.Name)) //nolint:errcheck // the file already has its name
	e.update(func() {
		j.markDone(f.Ranges)
		j.Staged, j.LastFile = nil, f.Name
	})
	e.cfg.Log.Info("exported a broadcast", zap.String("path", proxy.RedactPath(j.path)), zap.String("file", f.Name))
	e.cfg.Events.Publish(event.Event{Type: event.TimeshiftExported, Path: j.path, File: f.Name})
	return e.save()
}

// isOtherFile reports whether both names exist, and are not links to one file.
func isOtherFile(a, b string) bool {
	infoA, errA := os.Lstat(a)
	infoB, errB := os.Lstat(b)
	return errA == nil && errB == nil && !os.SameFile(infoA, infoB)
}

// renameNew is like os.Rename, but replaces no file, and succeeds if it has been done before.
func renameNew(from, to string) error {
	linkErr := os.Link(from, to)
	switch _, err := os.Lstat(to); {
	case errors.Is(err, fs.ErrNotExist) && linkErr != nil: // FAT and some network file systems have no links
		return os.Rename(from, to)
	case linkErr != nil && (err != nil || isOtherFile(from, to)):
		return linkErr
	}
	os.Remove(from) //nolint:errcheck // it may be gone, and the next export tries again
	return nil
}
