// Package access writes the access log: a line for each HTTP request and each RTSP session that has ended, and
// for what the gate has refused.
//
// It stands around the ladder (Wrap) and the gate (Gate); neither knows of it. Lines are collected in memory and
// written by Run, so that no viewer waits for a disk. What a disk does not take is lost after 8 MiB, and counted.
//
// Lines have no queries, no credentials, and no media. What the front answers to malformed requests is not in
// them, nor are the bytes of connections that were upgraded, as WebSockets are.
package access

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	flushInterval  = time.Second
	flushThreshold = 64 << 10 // bytes
	maxBuffered    = 8 << 20  // bytes that wait; more are lost
)

// Options are the flags of the access log.
type Options struct {
	// File is where lines go, "-" for the standard output, "" for nowhere. It is appended to, and opened anew
	// at SIGHUP and when it has gone.
	File string // default none
	// Format is json, or common for the Common Log Format.
	Format string // default json
}

// Flags declares the flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.StringVar(&o.File, "log.access", "", "`file` that gets a line for each HTTP request and each RTSP session that has ended. - is the standard output. It is opened anew at SIGHUP, and when it has been moved away. Empty: no access log")
	fs.StringVar(&o.Format, "log.access-format", "json", "`json|common`: how lines of -log.access are written. common is the Common Log Format, which has no durations and no cache results")
	return o
}

// Validate reports a mistake with its flag.
func (o *Options) Validate() error {
	if o.Format != "json" && o.Format != "common" {
		return fmt.Errorf("-log.access-format %q: must be json or common", o.Format)
	}
	return nil
}

// A Log is a proxy.Part. Any goroutine may write lines.
type Log struct {
	opt  Options
	log  *zap.Logger
	out  io.Writer // Run's
	file *os.File  // to, if it is one that can be opened anew; Run's
	full chan struct{}

	mu          sync.Mutex
	buf, spare  []byte
	flushing    int // bytes that are being written, which return to buf if that fails
	lines, lost uint64
	lastErr     error // of the last write
}

var _ proxy.Part = (*Log)(nil)

// New opens the file. Run closes it.
func New(o Options, stdout io.Writer, log *zap.Logger) (*Log, error) {
	l := &Log{opt: o, log: log.Named("access"), out: stdout, full: make(chan struct{}, 1)}
	if o.File == "-" {
		return l, nil
	}
	return l, l.open()
}

// open opens the file, anew if it was open. The old one goes on if that fails.
func (l *Log) open() error {
	f, err := os.OpenFile(l.opt.File, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return fmt.Errorf("-log.access: %w", err)
	}
	if l.file != nil {
		l.file.Close() //nolint:errcheck // all that was written to it was checked
	}
	l.file, l.out = f, f
	return nil
}

// Run implements proxy.Part. It ends when all lines are written.
func (l *Log) Run(ctx context.Context) error {
	sighup := make(chan os.Signal, 1)
	signal.Notify(sighup, syscall.SIGHUP)
	defer signal.Stop(sighup)
	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for {
		reopen := false
		select {
		case <-ctx.Done():
			l.flush()
			if l.file != nil {
				return l.file.Close()
			}
			return nil
		case <-sighup:
			reopen = true
		case <-tick.C:
			reopen = l.isRotated()
		case <-l.full:
		}
		l.flush()
		if reopen && l.file != nil {
			l.recordResult(l.open())
		}
	}
}

// moved reports whether the file's name stands for another one, or for none.
func (l *Log) isRotated() bool {
	if l.file == nil {
		return false
	}
	open, err1 := l.file.Stat()
	named, err2 := os.Stat(l.opt.File)
	return err1 == nil && (errors.Is(err2, os.ErrNotExist) || err2 == nil && !os.SameFile(open, named))
}

// flush writes what there is. Lines that come meanwhile go into the other buffer. What is not taken waits for the next time.
func (l *Log) flush() {
	l.mu.Lock()
	b := l.buf
	l.buf, l.spare, l.flushing = l.spare[:0], nil, len(b)
	l.mu.Unlock()
	n := 0
	if len(b) > 0 {
		var err error
		n, err = l.out.Write(b)
		l.recordResult(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.flushing = 0; n < len(b) {
		l.buf, l.spare = append(b[n:], l.buf...), l.buf[:0]
		return
	}
	l.spare = b[:0]
}

// note takes note of how a write went; the log is told of changes.
func (l *Log) recordResult(err error) {
	l.mu.Lock()
	changed := (err == nil) != (l.lastErr == nil)
	l.lastErr = err
	l.mu.Unlock()
	switch {
	case changed && err != nil:
		l.log.Warn("access log not written", zap.Error(err))
	case changed:
		l.log.Info("access log written again")
	}
}

// write adds a line.
func (l *Log) write(e *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.buf)+l.flushing > maxBuffered {
		l.lost++
		return
	}
	if l.opt.Format == "common" {
		l.buf = e.appendCommon(l.buf)
	} else {
		l.buf = e.appendJSON(l.buf)
	}
	l.lines++
	if len(l.buf) > flushThreshold && l.lastErr == nil { // else it is tried each second
		select {
		case l.full <- struct{}{}:
		default: // Run knows
		}
	}
}

// Status implements proxy.Part.
func (l *Log) Status() any {
	l.mu.Lock()
	defer l.mu.Unlock()
	return struct {
		Lines uint64 `json:"lines"`
		Lost  uint64 `json:"lost"`
	}{l.lines, l.lost}
}

// Ready implements proxy.Part.
func (l *Log) Ready() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastErr != nil {
		return proxy.Degraded("the access log is not written: " + l.lastErr.Error())
	}
	return nil
}
