// Package origintest is a small in-process origin for the demo, tests and benchmarks. It serves live and VOD H.264 and
// AAC over RTSP (TCP, UDP, RTSPS) and files over HTTP, and can inject faults.
//
// It has a single 8-second clip and is not optimized. It uses gortsplib, so that Weir is tested against an independent
// RTSP implementation.
//
// The live paths are /live/clock (video and audio), /live/video, /live/radio and those in Options.Live. /vod/clip
// supports pausing and seeking.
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
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// Options configures an Origin.
type Options struct {
	Addr string // RTSP listen address; port 0 picks a free one, which Revive keeps
	HTTP string // HTTP listen address; empty disables HTTP

	User, Password string      // required for RTSP if User is set (Basic or Digest); no colons
	TLS            *tls.Config // enables RTSPS, with interleaved transport only
	UDP            bool        // also offer RTP over UDP, from a free port pair on Addr's host

	Clip  []byte      // replaces clip.ts; must have the same duration, codecs and rates
	Start time.Time   // when the live clip starts, for origins that show the same scene; the default is each start
	Live  []string    // additional paths for /live/clock, each starting with a slash
	Files fs.FS       // files for HTTP; nil serves clip.ts, clip.m3u8 and hello.txt
	Log   *zap.Logger // may be nil

	NoIndex bool // respond to GET / with 404 instead of a list of the files
	// WholeFrames writes the interleaved packets of each frame at once, so that no failure of the origin truncates one.
	WholeFrames bool
}

// An Origin is a test origin server. Its methods are safe for concurrent use, but Run may be called only once.
type Origin struct {
	opt      Options
	clip     *clip
	counters counters
	faults   injectedFaults
	started  chan struct{} // signals a new instance to Run

	mu      sync.Mutex
	current *originInstance // nil after Die
	lastRun *originInstance // the instance that Run started last
	ended   bool            // Run has returned
}

// New validates the options and binds the sockets. Call Run to serve them, or Die to release them.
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
	o.counters.c = Counts{Requests: map[string]int{}, PullsOf: map[string]int{}}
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

// Run serves until ctx is done, and then waits for all its goroutines. After Die it waits for Revive.
func (o *Origin) Run(ctx context.Context) error {
	defer o.end()
	for proxy.Wait(ctx, o.started) {
		if l := o.nextInstance(); l != nil {
			if err := l.run(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// URL returns rtsp://host:port or rtsps://host:port, without credentials.
func (o *Origin) URL() string {
	u := url.URL{Scheme: "rtsp", Host: o.opt.Addr}
	if o.opt.TLS != nil {
		u.Scheme = "rtsps"
	}
	return u.String()
}

// HTTPURL returns http://host:port, or "" if HTTP is disabled.
func (o *Origin) HTTPURL() string {
	if o.opt.HTTP == "" {
		return ""
	}
	return "http://" + o.opt.HTTP
}

// startInstance creates an instance and signals Run. o.mu must be held once o is shared.
func (o *Origin) startInstance() error {
	l, err := newInstance(o)
	if err != nil {
		return err
	}
	o.current = l
	proxy.Notify(o.started)
	return nil
}

// nextInstance returns the instance for Run to start. It returns nil if the signaled instance has died or has already
// been started.
func (o *Origin) nextInstance() *originInstance {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current == o.lastRun {
		return nil
	}
	o.lastRun = o.current
	return o.lastRun
}

func (o *Origin) running() *originInstance {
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
