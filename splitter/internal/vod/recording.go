package vod

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtspclient"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/internal/vod/rtspcache"
)

// A Window bounds what is kept of recordings.
type RecordingWindow struct {
	Time  time.Duration // behind each viewer
	Bytes proxy.Bytes   // of all recordings together
}

var usualWindow = RecordingWindow{time.Minute, 256 << 20}

// leastWindow has room for what a few viewers need at the moment.
const leastWindow = 16 << 20

// String implements flag.Value.
func (w *RecordingWindow) String() string {
	if w == nil || *w == (RecordingWindow{}) {
		return ""
	}
	return fmt.Sprint(w.Time, ",", w.Bytes)
}

// Set implements flag.Value. What is not said stays.
func (w *RecordingWindow) Set(s string) error {
	first, second, both := strings.Cut(s, ",")
	if d, err := time.ParseDuration(strings.TrimSpace(first)); err == nil {
		w.Time = d
		if !both {
			return nil
		}
		first = second
	} else if both {
		return errWindow
	}
	if w.Bytes.Set(first) != nil {
		return errWindow
	}
	return nil
}

var errWindow = errors.New("must be a time, a size, or both, as in 1m,256MiB")

func (w *RecordingWindow) validate() error {
	if *w != (RecordingWindow{}) && (w.Time < 0 || w.Bytes < leastWindow) {
		return fmt.Errorf("-splitter.window %v: the time must be 0 or more, the size 16MiB or more, as in 2m,1GiB", w)
	}
	return nil
}

// isRecording reports whether a URL is that of something that its origin plays over RTSP.
func isRecording(s string) bool {
	return strings.HasPrefix(s, "rtsp://") || strings.HasPrefix(s, "rtsps://")
}

// A recording is a tape that may run on channels.
type recording struct {
	*rtspcache.Recording
	late sync.Map // time.Duration by channel: how far it is behind the clock
}

// punctual has a channel begin anew, with the clock.
func (r *recording) punctual(channel int) { r.late.Delete(channel) }

// later has a channel be further behind.
func (r *recording) later(channel int, by time.Duration) { r.late.Store(channel, r.behind(channel)+by) }

// behind is how far a channel is behind the clock. Films that are files are not.
func (r *recording) behind(channel int) time.Duration {
	if r == nil {
		return 0
	}
	late, _ := r.late.Load(channel)
	d, _ := late.(time.Duration)
	return d
}

func (w *work) recorded() bool { return isRecording(w.films[0]) }

// Run plays recordings until ctx is done.
func (t *Library) Run(ctx context.Context) { t.room.Run(ctx) }

// record opens a recording for a viewer. It is nil where there is none.
func (t *Library) record(ctx context.Context, w *work) (*Presentation, error) {
	for {
		r, err := t.tapes.get(ctx, w.path, func(ctx context.Context) (*recording, int64, error) {
			var r *rtspcache.Recording
			err := t.limiter.do(ctx, w.origin, func(*reservation) (err error) {
				r, err = t.room.Open(ctx, func(ctx context.Context) (rtspclient.Options, error) { return t.dial(ctx, w.films[0]) })
				return err
			})
			if err != nil {
				return nil, 0, err
			}
			return &recording{Recording: r}, r.MemorySize(), nil
		})
		if err == nil {
			err = r.Check(ctx, keepLists)
		}
		switch {
		case errors.Is(err, errBusy):
			return nil, err
		case errors.Is(err, rtspcache.ErrChanged):
			t.tapes.drop(w.path, r)
			continue
		case errors.Is(err, rtspcache.ErrNotFound):
			t.tapes.drop(w.path, r)
			t.log.Debug("no such recording", zap.String("path", w.path), zap.String("url", redact("=" + w.films[0])[1:]))
			return nil, nil
		}
		if u, wrong := url.Parse(w.films[0]); wrong == nil && u.Host != "" && ctx.Err() == nil { // -origin tells of its own
			t.heard(u.Host, err)
		}
		if err != nil {
			return nil, proxy.Refused(err)
		}
		c := channelsOf(&asset.Asset{Loop: r.Lasts}, w.every)
		c.recording = r
		return &Presentation{Reel: r.NewReader().Program(true), Path: w.path, Version: fmt.Sprintf("%p", r), Near: w.near && c.run(), channels: c, join: t.join, tape: r}, nil
	}
}

// dial reaches the origin of a recording: the one that is named, or those of -origin.
func (t *Library) dial(ctx context.Context, at string) (rtspclient.Options, error) {
	if u, err := url.Parse(at); err == nil && u.Host != "" {
		return rtspclient.Options{URL: at, Log: t.log}, nil
	}
	_, rest, _ := strings.Cut(at, "://")
	clean, err := proxy.CleanPath(rest)
	if err != nil {
		return rtspclient.Options{}, err
	}
	link, err := t.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: clean, Direct: true})
	if err != nil {
		return rtspclient.Options{}, err
	}
	conn, err := link.Secure(ctx)
	if err != nil {
		link.Close() //nolint:errcheck // it is of no use
		return rtspclient.Options{}, err
	}
	return rtspclient.Options{URL: link.URL.String(), Conn: conn, Log: t.log}, nil
}

// onChannel is the same film for a channel: that goes on by the clock, and several may have other places in a recording.
func (s *Presentation) onChannel() *Presentation {
	if s.tape == nil {
		return s
	}
	c := *s
	c.viewer = s.tape.NewReader()
	c.Reel = c.viewer.Program(false)
	return &c
}

// prepareFor is how long before it begins on a channel a recording is asked for.
const prepareFor = 4 * time.Second

func (s *Presentation) prepare() {
	if s.viewer != nil {
		s.viewer.Prefetch()
	}
}

// Opens is how long a channel takes at most until it shows something.
func (s *Presentation) ChannelStartTimeout() time.Duration {
	if s.tape == nil {
		return time.Second
	}
	return 4 * time.Second
}
