// Package origintest is a real little origin, in process: live and stored H.264
// and AAC over RTSP (TCP, UDP, RTSPS) and files over HTTP, with faults that can
// be switched on. It is for the demo, for tests and for benchmarks.
//
// It is not a media server: it holds one clip of 8 s, reads nothing that viewers
// send but RTSP, and does nothing to be fast. Its RTSP is gortsplib's, so that
// what is tested against it meets another implementation.
//
// Paths: /live/clock (video and audio), /live/video, /live/radio, those of
// Options.Live, and /vod/clip, which has an end and can be paused and sought.
package origintest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"strings"
	"sync"

	"go.uber.org/zap"
)

// Options says what an Origin serves and where.
type Options struct {
	Addr string // RTSP, host:port; port 0 picks a free one, which Revive keeps
	HTTP string // files, host:port likewise; "" serves none

	User, Password string      // RTSP wants these, by Basic or Digest, no colons in them; no User, no question
	TLS            *tls.Config // RTSPS instead of RTSP, over TCP only; nil for RTSP
	UDP            bool        // also send RTP over UDP, from a free pair of ports on Addr's host

	Clip  []byte      // what live paths play instead of clip.ts, with the same length, codecs and rates; other pictures
	Live  []string    // further live paths, beginning with a slash; they carry the clock
	Files fs.FS       // what HTTP serves; nil for clip.ts, clip.m3u8 and hello.txt
	Log   *zap.Logger // nil logs nothing
}

// An Origin is one origin. Its methods may be called by any goroutine at any
// time; Run is called once.
type Origin struct {
	opt      Options
	clip     *clip
	counters counters
	faults   faults
	started  chan struct{} // tells Run that there is a new life

	mu      sync.Mutex
	current *instance // nil while dead
	lastRun *instance // the last one that Run took
	ended   bool      // Run has returned
}

// New checks the options and binds the sockets; Run serves them. Without a Run
// they are freed by Die.
func New(opt Options) (*Origin, error) {
	if err := opt.check(); err != nil {
		return nil, err
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	c, err := loadClip(opt.Clip)
	if err != nil {
		return nil, fmt.Errorf("load clip: %w", err)
	}
	o := &Origin{opt: opt, clip: c, started: make(chan struct{}, 1)}
	if err := o.startInstance(); err != nil {
		return nil, err
	}
	o.opt.Addr = o.current.rtsp.Addr().String()
	if o.current.http != nil {
		o.opt.HTTP = o.current.http.Addr().String()
	}
	return o, nil
}

func (o *Options) check() error {
	if o.TLS != nil && o.UDP {
		return errors.New("RTP over UDP would not be encrypted: TLS and UDP exclude each other")
	}
	for _, p := range o.Live {
		if !strings.HasPrefix(p, "/") {
			return fmt.Errorf("live path %q does not begin with a slash", p)
		}
	}
	return nil
}

// Run serves until ctx is done, then closes all and waits for all goroutines.
// While the origin is dead it waits for Revive.
func (o *Origin) Run(ctx context.Context) error {
	defer o.end()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-o.started:
		}
		if l := o.nextInstance(); l != nil {
			if err := l.run(ctx); err != nil {
				return err
			}
		}
	}
}

// URL is rtsp://host:port or rtsps://host:port, without credentials.
func (o *Origin) URL() string {
	u := url.URL{Scheme: "rtsp", Host: o.opt.Addr}
	if o.opt.TLS != nil {
		u.Scheme = "rtsps"
	}
	return u.String()
}

// HTTPURL is http://host:port, "" if there are no files.
func (o *Origin) HTTPURL() string {
	if o.opt.HTTP == "" {
		return ""
	}
	return "http://" + o.opt.HTTP
}

// bear begins a life; mu is held, or nobody else knows o yet.
func (o *Origin) startInstance() error {
	l, err := newInstance(o)
	if err != nil {
		return err
	}
	o.current = l
	select {
	case o.started <- struct{}{}:
	default: // Run has not yet seen the one before
	}
	return nil
}

// take returns the life to be run: nil if the one that was announced has died, or
// was taken already because Run was told late of the one before.
func (o *Origin) nextInstance() *instance {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current == o.lastRun {
		return nil
	}
	o.lastRun = o.current
	return o.lastRun
}

func (o *Origin) running() *instance {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.current
}

func (o *Origin) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended = true
	if o.current != nil {
		o.current.closeListeners()
		o.current = nil
	}
}
