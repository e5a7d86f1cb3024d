package rtspcache

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/proxy/rtspclient"
	"weir/proxy/sdp"
	"weir/splitter/internal/vod/playout"
)

// Dial says how the origin of a recording is reached. What it returns has a connection, or is dialled.
type DialFunc func(ctx context.Context) (rtspclient.Options, error)

// Why there is no recording, or no more of it.
var (
	// ErrNone says that there is nothing, or a live stream.
	ErrNotFound = errors.New("there is no such recording")
	// ErrChanged says that the origin has another recording there now.
	ErrChanged = errors.New("the recording has changed")

	errFixed  = &proxy.Refusal{Reason: proxy.BadRange, Err: errors.New("the origin plays the recording from its beginning only")}
	errLate   = &proxy.Refusal{Reason: proxy.OriginSlow, Err: errors.New("the recording does not come in time")}
	errSilent = &proxy.Refusal{Reason: proxy.OriginSlow, Err: errors.New("the origin sends nothing of the recording")}
	errEmpty  = &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("the origin has ended the session at once")}
	errFlood  = &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("the origin sends much more than a recording has")}
	errRoom   = &proxy.Refusal{Reason: proxy.Full, RetryAfter: crowded, Err: errors.New("-splitter.window has no room for one more place")}
	errBye    = errors.New("the origin has come to the end")
)

// longest is how long a recording may be: an origin that promises more does not know.
const longest = 48 * time.Hour

// answerTime is for each answer of an origin.
const answerTime = 5 * time.Second

// Open asks an origin what it has. Errors are *proxy.Refusal or ErrNone.
func (r *Cache) Open(ctx context.Context, dial DialFunc) (*Recording, error) {
	now := time.Now()
	t := &Recording{room: r, dial: dial, log: r.Log, viewers: map[*Reader]struct{}{}, more: make(chan struct{}), opened: now, checked: now}
	view, err := t.view(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer view.Teardown()
	t.told = view.SDP()
	t.Lasts = lasts(t.told)
	if t.Lasts == 0 || t.Lasts > longest {
		return nil, ErrNotFound
	}
	if t.Session, err = sdp.Parse(t.told.ForViewers()); err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	}
	if slices.ContainsFunc(t.Session.Media, func(m sdp.Media) bool { return m.ClockRate == 0 }) {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("the origin does not say how fast the clock of a track is")}
	}
	t.length = playout.RecordingSegmentCount(t.Lasts)
	t.cells = make([]*cell, t.length)
	return t, nil
}

// lasts is the length of a recording; 0 if it has no end, or not one in normal play time. GStreamer's server says npt=now-60.
func lasts(s *sdp.Session) time.Duration {
	span, err := rtsp.ParseNPTRange(strings.Replace(s.Range(), "=now-", "=0-", 1))
	if err != nil || !s.IsVOD() {
		return 0
	}
	return span.To
}

// Check asks the origin whether it still has the same recording, unless it was heard of within a while. If not, the error is ErrChanged or
// ErrNone. An origin that does not answer leaves viewers with what is in memory.
func (t *Recording) Check(ctx context.Context, within time.Duration) error {
	fresh, some := t.due(within)
	if !fresh {
		view, err := t.describe(ctx, nil)
		if err == nil {
			view.Teardown()
			t.trust()
		}
		if err != nil && (!some || errors.Is(err, ErrChanged) || errors.Is(err, ErrNotFound)) {
			return err
		}
	}
	if t.outdated(within) {
		return ErrChanged
	}
	return nil
}

// due reports whether the recording was heard of lately, and whether some of it is in memory. If not, one viewer asks for all.
func (t *Recording) due(within time.Duration) (fresh, some bool) {
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	if fresh = t.stale || time.Since(t.checked) < within; !fresh {
		t.checked = time.Now()
	}
	return fresh, t.count > 0
}

// trust forgets what a session has found to be wrong with the recording: it may have been the server that was about to end.
func (t *Recording) trust() {
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	t.length, t.fixed = len(t.cells), false
}

// outdated reports whether new viewers are better off with another tape. That of a recording that grows lasts for a while: all who come
// meanwhile share it.
func (t *Recording) outdated(within time.Duration) bool {
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	return t.stale || t.grown && time.Since(t.opened) >= within
}

// rounding is by how much an origin may be wrong about how long a recording is.
const rounding = time.Second

// describe connects to the origin, and makes sure that it still has the same recording.
func (t *Recording) describe(ctx context.Context, packet func(track int, pkt []byte)) (*rtspclient.Client, error) {
	view, err := t.view(ctx, packet)
	if err != nil {
		return nil, err
	}
	now := lasts(view.SDP())
	stale := !sdp.Compatible(t.told, view.SDP(), false) || now < t.Lasts-rounding
	t.room.mu.Lock()
	t.stale, t.grown = t.stale || stale, now > t.Lasts+rounding
	t.room.mu.Unlock()
	if stale {
		view.Teardown()
		return nil, ErrChanged
	}
	return view, nil
}

func (t *Recording) view(ctx context.Context, packet func(track int, pkt []byte)) (*rtspclient.Client, error) {
	o, err := t.dial(ctx)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	o.UserAgent, o.Timeout, o.Partial, o.OnPacket = "Weir", answerTime, true, packet
	view, err := rtspclient.Describe(ctx, o)
	if err != nil {
		return nil, refusal(fmt.Errorf("describe: %w", err))
	}
	return view, nil
}

// refusal is what an origin's no means to a viewer.
func refusal(err error) error {
	var answer *rtspclient.StatusError
	var slow net.Error
	r := &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: 5 * time.Second, Err: err}
	switch {
	case errors.As(err, &answer):
		switch answer.Code {
		case 404, 410:
			return ErrNotFound
		case 457, 501:
			return errFixed
		case 401, 403:
			r.Reason = proxy.OriginRefused
		case 453, 503:
			r.Reason = proxy.Full
		default:
			r.Reason = proxy.OriginBad
		}
	case errors.Is(err, rtspclient.ErrBadResponse):
		r.Reason = proxy.OriginBad
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &slow) && slow.Timeout():
		r.Reason = proxy.OriginSlow
	}
	return r
}

// late is why somebody has waited in vain.
func late(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errLate
	}
	return ctx.Err()
}
