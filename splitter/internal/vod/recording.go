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
	"weir/proxy/sys/host"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/internal/vod/rtspcache"
)

// A RecordingBufferLimits bounds the buffer for recordings at RTSP origins.
type RecordingBufferLimits struct {
	Time  time.Duration // how long media stays after a viewer has played it
	Bytes proxy.Bytes   // for all recordings together
}

var defaultWindow = RecordingBufferLimits{time.Minute, proxy.Bytes(max(host.Budget(256<<20), minWindowBytes))}

// minWindowBytes is the minimum size of the buffer for RTSP recordings. It holds the segments that a few viewers need
// at the same time.
const minWindowBytes = 16 << 20

// String implements flag.Value.
func (w *RecordingBufferLimits) String() string {
	if w == nil || *w == (RecordingBufferLimits{}) {
		return ""
	}
	return fmt.Sprint(w.Time, ",", w.Bytes)
}

// Set implements flag.Value. An omitted part keeps its value.
func (w *RecordingBufferLimits) Set(s string) error {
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

var errWindow = errors.New("must be a duration, a size, or both, as in 1m,256MiB")

func (w *RecordingBufferLimits) validate() error {
	if *w != (RecordingBufferLimits{}) && (w.Time < 0 || w.Bytes < minWindowBytes) {
		return fmt.Errorf("-vod.rtsp-buffer %v: the duration must not be negative, and the size must be at least "+
			"16MiB, as in 2m,1GiB", w)
	}
	return nil
}

// isRTSPURL reports whether s is an rtsp or rtsps URL.
func isRTSPURL(s string) bool {
	return strings.HasPrefix(s, "rtsp://") || strings.HasPrefix(s, "rtsps://")
}

// An rtspRecording is an asset at an RTSP origin. It also records how far each of its near-VOD channels has fallen
// behind its wall-clock schedule.
type rtspRecording struct {
	*rtspcache.Recording
	delays sync.Map // channel number to time.Duration behind the wall clock
}

// resetDelay aligns a channel with the wall clock again.
func (r *rtspRecording) resetDelay(channel int) { r.delays.Delete(channel) }

// addDelay moves a channel further behind the wall clock.
func (r *rtspRecording) addDelay(channel int, by time.Duration) {
	r.delays.Store(channel, r.delay(channel)+by)
}

// delay returns how far a channel is behind the wall clock. It is 0 for a nil recording, that is, for a file.
func (r *rtspRecording) delay(channel int) time.Duration {
	if r == nil {
		return 0
	}
	late, _ := r.delays.Load(channel)
	d, _ := late.(time.Duration)
	return d
}

func (e *catalogEntry) isRecording() bool { return isRTSPURL(e.urls[0]) }

// Run runs the sessions to RTSP origins until ctx is done.
func (l *Library) Run(ctx context.Context) { l.recordingCache.Run(ctx) }

// openRecording opens a recording for one viewer. It returns nil if the origin has none at that URL.
func (l *Library) openRecording(ctx context.Context, e *catalogEntry) (*Presentation, error) {
	for {
		r, err := l.recordings.Get(ctx, e.path, func(ctx context.Context) (*rtspRecording, int64, error) {
			var r *rtspcache.Recording
			err := l.limiter.do(ctx, e.origin, func(*memoryReservation) (err error) {
				r, err = l.recordingCache.Open(ctx, l.dialerOf(e.urls[0]))
				return err
			})
			if err != nil {
				return nil, 0, err
			}
			return &rtspRecording{Recording: r}, r.MemorySize(), nil
		})
		if err == nil {
			err = r.Check(ctx, playlistTTL)
		}
		switch {
		case errors.Is(err, errBusy):
			return nil, err
		case errors.Is(err, rtspcache.ErrChanged):
			l.recordings.RemoveIf(e.path, r)
			continue
		case errors.Is(err, rtspcache.ErrNotFound):
			l.recordings.RemoveIf(e.path, r)
			l.log.Debug("recording not found at the RTSP origin", zap.String("path", e.path),
				zap.String("url", redact("=" + e.urls[0])[1:]))
			return nil, nil
		}
		// the balancer logs its own origins
		if u, parseErr := url.Parse(e.urls[0]); parseErr == nil && u.Host != "" && ctx.Err() == nil {
			l.noteOriginHealth(u.Host, err)
		}
		if err != nil {
			return nil, proxy.Refused(err)
		}
		c := newCarousel(&index.Asset{Loop: r.Lasts}, e.stagger)
		c.recording = r
		return &Presentation{
			RTPAsset: r.NewReader().Program(true), Path: e.path, Version: fmt.Sprintf("%p", r),
			Near: e.isNVOD && c.canLoop(), carousel: c, join: l.join, recording: r,
		}, nil
	}
}

// forChannel returns a copy of p for a near-VOD or linear channel to play. For an RTSP recording, the copy has its own
// reader. That reader does not pause for late segments, because a channel follows the wall clock.
func (p *Presentation) forChannel() *Presentation {
	if p.recording == nil {
		return p
	}
	c := *p
	c.reader = p.recording.NewReader()
	c.RTPAsset = c.reader.Program(false)
	return &c
}

// prefetchLead is how early a channel requests a recording from its origin, before the recording is due to play.
const prefetchLead = 4 * time.Second

func (p *Presentation) prefetch() {
	if p.reader != nil {
		p.reader.Prefetch()
	}
}

// ChannelStartTimeout returns how long one of the asset's channels may take to deliver its first packet.
func (p *Presentation) ChannelStartTimeout() time.Duration {
	if p.recording == nil {
		return time.Second
	}
	return 4 * time.Second
}
