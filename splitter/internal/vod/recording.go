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

var defaultWindow = RecordingWindow{time.Minute, 256 << 20}

// leastWindow has room for what a few viewers need at the moment.
const minWindowBytes = 16 << 20

// String implements flag.Value.
func (entry *RecordingWindow) String() string {
	if entry == nil || *entry == (RecordingWindow{}) {
		return ""
	}
	return fmt.Sprint(entry.Time, ",", entry.Bytes)
}

// Set implements flag.Value. What is not said stays.
func (entry *RecordingWindow) Set(s string) error {
	first, second, both := strings.Cut(s, ",")
	if d, err := time.ParseDuration(strings.TrimSpace(first)); err == nil {
		entry.Time = d
		if !both {
			return nil
		}
		first = second
	} else if both {
		return errWindow
	}
	if entry.Bytes.Set(first) != nil {
		return errWindow
	}
	return nil
}

var errWindow = errors.New("must be a time, a size, or both, as in 1m,256MiB")

func (entry *RecordingWindow) validate() error {
	if *entry != (RecordingWindow{}) && (entry.Time < 0 || entry.Bytes < minWindowBytes) {
		return fmt.Errorf("-splitter.window %v: the time must be 0 or more, the size 16MiB or more, as in 2m,1GiB", entry)
	}
	return nil
}

// isRecording reports whether a URL is that of something that its origin plays over RTSP.
func isRTSPURL(s string) bool {
	return strings.HasPrefix(s, "rtsp://") || strings.HasPrefix(s, "rtsps://")
}

// A recording is a tape that may run on channels.
type recording struct {
	*rtspcache.Recording
	delays sync.Map // time.Duration by channel: how far it is behind the clock
}

// punctual has a channel begin anew, with the clock.
func (r *recording) resetDelay(channel int) { r.delays.Delete(channel) }

// later has a channel be further behind.
func (r *recording) addDelay(channel int, by time.Duration) {
	r.delays.Store(channel, r.delay(channel)+by)
}

// behind is how far a channel is behind the clock. Films that are files are not.
func (r *recording) delay(channel int) time.Duration {
	if r == nil {
		return 0
	}
	late, _ := r.delays.Load(channel)
	d, _ := late.(time.Duration)
	return d
}

func (e *catalogEntry) isRecording() bool { return isRTSPURL(e.urls[0]) }

// Run plays recordings until ctx is done.
func (l *Library) Run(ctx context.Context) { l.recordingCache.Run(ctx) }

// record opens a recording for a viewer. It is nil where there is none.
func (l *Library) openRecording(ctx context.Context, e *catalogEntry) (*Presentation, error) {
	for {
		r, err := l.recordings.get(ctx, e.path, func(ctx context.Context) (*recording, int64, error) {
			var r *rtspcache.Recording
			err := l.limiter.do(ctx, e.origin, func(*reservation) (err error) {
				r, err = l.recordingCache.Open(ctx, func(ctx context.Context) (rtspclient.Options, error) { return l.dial(ctx, e.urls[0]) })
				return err
			})
			if err != nil {
				return nil, 0, err
			}
			return &recording{Recording: r}, r.MemorySize(), nil
		})
		if err == nil {
			err = r.Check(ctx, playlistTTL)
		}
		switch {
		case errors.Is(err, errBusy):
			return nil, err
		case errors.Is(err, rtspcache.ErrChanged):
			l.recordings.removeIf(e.path, r)
			continue
		case errors.Is(err, rtspcache.ErrNotFound):
			l.recordings.removeIf(e.path, r)
			l.log.Debug("no such recording", zap.String("path", e.path), zap.String("url", redact("=" + e.urls[0])[1:]))
			return nil, nil
		}
		if u, cause := url.Parse(e.urls[0]); cause == nil && u.Host != "" && ctx.Err() == nil { // -origin tells of its own
			l.noteOriginHealth(u.Host, err)
		}
		if err != nil {
			return nil, proxy.Refused(err)
		}
		c := newCarousel(&asset.Asset{Loop: r.Lasts}, e.stagger)
		c.recording = r
		return &Presentation{Reel: r.NewReader().Program(true), Path: e.path, Version: fmt.Sprintf("%p", r), Near: e.isNVOD && c.canLoop(), carousel: c, join: l.join, recording: r}, nil
	}
}

// dial reaches the origin of a recording: the one that is named, or those of -origin.
func (l *Library) dial(ctx context.Context, at string) (rtspclient.Options, error) {
	if u, err := url.Parse(at); err == nil && u.Host != "" {
		return rtspclient.Options{URL: at, Log: l.log}, nil
	}
	_, rest, _ := strings.Cut(at, "://")
	clean, err := proxy.CleanPath(rest)
	if err != nil {
		return rtspclient.Options{}, err
	}
	link, err := l.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: clean, Direct: true})
	if err != nil {
		return rtspclient.Options{}, err
	}
	conn, err := link.Secure(ctx)
	if err != nil {
		link.Close() //nolint:errcheck // it is of no use
		return rtspclient.Options{}, err
	}
	return rtspclient.Options{URL: link.URL.String(), Conn: conn, Log: l.log}, nil
}

// onChannel is the same film for a channel: that goes on by the clock, and several may have other places in a recording.
func (p *Presentation) forChannel() *Presentation {
	if p.recording == nil {
		return p
	}
	c := *p
	c.reader = p.recording.NewReader()
	c.Reel = c.reader.Program(false)
	return &c
}

// prepareFor is how long before it begins on a channel a recording is asked for.
const prefetchLead = 4 * time.Second

func (p *Presentation) prefetch() {
	if p.reader != nil {
		p.reader.Prefetch()
	}
}

// Opens is how long a channel takes at most until it shows something.
func (p *Presentation) ChannelStartTimeout() time.Duration {
	if p.recording == nil {
		return time.Second
	}
	return 4 * time.Second
}
