package srt

import (
	"context"
	"errors"
	"net/url"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/transport/srtconn"
)

const (
	// pushTimeout is how long a listener may take to accept a push, and how long its buffer may stay full.
	pushTimeout = 10 * time.Second
	// maxPushDelay is the longest pause between attempts that the listener rejects.
	maxPushDelay = 15 * time.Second
)

// A pushTarget is an SRT listener to which a stream is sent.
type pushTarget struct {
	url         source.SRT
	connections *Connections  // set by AddPush
	delay       time.Duration // before the next attempt
}

// ParsePush implements push.ParseFunc for srt://.
func ParsePush(u *url.URL, options string) (push.Target, error) {
	parsed, err := source.ParseSRT(u)
	switch {
	case err != nil:
		return nil, err
	case options != "":
		return nil, errors.New("srt:// takes no options after #; write # in a parameter as %23")
	case parsed.IsImmediate:
		return nil, errors.New("immediate applies only to sources, since the receiver chooses when to deliver")
	case parsed.Listens:
		return nil, errors.New("a push calls a listener, and needs its host; use -srt for viewers that call")
	}
	return &pushTarget{url: parsed}, nil
}

// AddPush lists the connections of a push, if it is one of ParsePush. It must be called before the push runs.
func (all *Connections) AddPush(target push.Target) {
	if t, ok := target.(*pushTarget); ok {
		t.connections = all
	}
}

// String implements push.Target.
func (t *pushTarget) String() string { return "srt://" + t.url.Addr }

// Secret implements push.Target.
func (t *pushTarget) Secret() (string, bool) { return t.url.StreamID, true }

// Send implements push.Target.
func (t *pushTarget) Send(ctx context.Context, f *live.Feed, p *push.Push) error {
	if !proxy.Sleep(ctx, t.delay) {
		return nil
	}
	out, _, err := remux.Open(ctx, remux.TS.Of(f), (*mpegts.Packager).Start)
	if err != nil {
		return err
	}
	defer out.Leave()
	c, err := t.dial(ctx, p)
	if err != nil {
		return err
	}
	defer c.Close()
	defer t.connections.watch(c, f.Path, stream.SRTPush, p.Log)()
	p.Started()
	return send(ctx, out.Packager, c, liveStart(ctx, out.Packager), meter{p.Sent, f.Counters.Jumped})
}

// dial backs off only after a rejection, so that a push returns as soon as its link does.
func (t *pushTarget) dial(ctx context.Context, p *push.Push) (*srtconn.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, pushTimeout)
	defer cancel()
	c, err := dial(ctx, t.url, srtconn.Config{
		IsSender: true, Latency: t.url.Latency, WriteTimeout: pushTimeout, Log: p.Log,
	})
	if t.delay = min(2*t.delay+time.Second/2, maxPushDelay); !errors.As(err, new(srtconn.Rejection)) {
		t.delay = 0
	}
	return c, err
}
