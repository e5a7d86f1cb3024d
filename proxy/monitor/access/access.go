// Package access writes the access log: one line for each record of package outcome.
//
// Lines are buffered in memory and written by Run, so that viewers never wait for the disk. Beyond 8 MiB of unwritten
// lines, new ones are dropped and counted.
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
	"weir/proxy/monitor/outcome"
)

const (
	flushInterval  = time.Second
	flushThreshold = 64 << 10 // bytes
	maxBuffered    = 8 << 20  // bytes; further lines are dropped
)

// Options holds the access log's flags.
type Options struct {
	// File is the log's path, "-" for standard output, or "" for no log. The file is appended to, and reopened on
	// SIGHUP and after it has been moved or deleted.
	File string // empty by default
	// Format is json, or common for the Common Log Format.
	Format string // default json
}

// Flags defines the access log's flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.StringVar(&o.File, "log.access", "",
		"access log `file`, with one line per HTTP request, session and refusal; - is standard output, and empty "+
			"disables it. It is reopened on SIGHUP and after rotation")
	fs.StringVar(&o.Format, "log.access-format", "json",
		"format of the access log: `json|common`. The Common Log Format has only the client, request, status and size")
	return o
}

// Validate returns an error that names the invalid flag.
func (o *Options) Validate() error {
	if o.Format != "json" && o.Format != "common" {
		return fmt.Errorf("-log.access-format %q: must be json or common", o.Format)
	}
	return nil
}

// A Log is a buffered access log. It is a [proxy.Part], and safe for concurrent use.
type Log struct {
	opt  Options
	log  *zap.Logger
	out  io.Writer // owned by Run
	file *os.File  // out, unless that is standard output; owned by Run
	full chan struct{}

	mu          sync.Mutex
	buf, spare  []byte
	flushing    int // bytes that are being written, which return to buf if that fails
	lines, lost uint64
	lastErr     error // result of the last write
}

var _ proxy.Part = (*Log)(nil)

// New opens the log file. Run closes it.
func New(o Options, stdout io.Writer, log *zap.Logger) (*Log, error) {
	l := &Log{opt: o, log: log.Named("access"), out: stdout, full: make(chan struct{}, 1)}
	if o.File == "-" {
		return l, nil
	}
	return l, l.open()
}

// open opens or reopens the log file. On failure, the previous file stays in use.
func (l *Log) open() error {
	f, err := os.OpenFile(l.opt.File, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return fmt.Errorf("-log.access: %w", err)
	}
	if l.file != nil {
		l.file.Close() //nolint:errcheck // each write was checked
	}
	l.file, l.out = f, f
	return nil
}

// Run implements [proxy.Part]. It flushes the buffer before it returns.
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

// isRotated reports whether the open file has been moved or deleted.
func (l *Log) isRotated() bool {
	if l.file == nil {
		return false
	}
	open, err1 := l.file.Stat()
	named, err2 := os.Stat(l.opt.File)
	return err1 == nil && (errors.Is(err2, os.ErrNotExist) || err2 == nil && !os.SameFile(open, named))
}

// flush writes the buffered lines to the access log. Lines that arrive meanwhile go into the spare buffer. After a
// short write, the unwritten bytes are kept for the next flush.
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

// recordResult stores the result of a write, and logs when writes begin to fail or recover.
func (l *Log) recordResult(err error) {
	l.mu.Lock()
	changed := (err == nil) != (l.lastErr == nil)
	l.lastErr = err
	l.mu.Unlock()
	switch {
	case changed && err != nil:
		l.log.Warn("cannot write the access log", zap.Error(err))
	case changed:
		l.log.Info("access log writes have recovered")
	}
}

// Add appends a line to the buffer.
func (l *Log) Add(r *outcome.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.buf)+l.flushing > maxBuffered {
		l.lost++
		return
	}
	if l.opt.Format == "common" {
		l.buf = r.AppendCommon(l.buf)
	} else {
		l.buf = r.AppendJSON(l.buf)
	}
	l.lines++
	if len(l.buf) > flushThreshold && l.lastErr == nil { // after an error, retry only on the timer
		proxy.Notify(l.full)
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
		return proxy.DegradedError("cannot write the access log: " + l.lastErr.Error())
	}
	return nil
}
