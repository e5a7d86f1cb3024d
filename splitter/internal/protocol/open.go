package protocol

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

// Open implements live.OpenSourceFunc for the schemes of all registrations. A URL that ends in #program=N selects one
// program of an MPEG-TS source.
func Open(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	return openProgram(ctx, open, l, o)
}

// Open is like the function Open, and also opens the sources that need a running server.
func (s *Servers) Open(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	if open := s.schemes[l.URL.Scheme]; open != nil {
		return openProgram(ctx, open, l, o)
	}
	return Open(ctx, l, o)
}

func openProgram(
	ctx context.Context, open live.OpenSourceFunc, l *proxy.Link, o live.OpenSourceOptions,
) (live.Source, error) {
	s, err := open(ctx, l, o)
	program, _ := strings.CutPrefix(l.URL.Fragment, "program=")
	if err != nil || program == "" || l.RTSP() {
		return s, err
	}
	if err := selectProgram(ctx, s, program); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func open(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	if local, ok := l.Conn.(live.InProcessSourceOpener); ok {
		return local.Open(ctx)
	}
	var formats []fetch.StreamFormat
	for _, p := range protocols {
		if open := p.schemes[l.URL.Scheme]; open != nil {
			return open(ctx, l, o)
		}
		formats = append(formats, p.formats...)
	}
	if l.URL.Scheme == "http" || l.URL.Scheme == "https" {
		client := fetch.NewSourceHTTPClient(l, o.Log)
		client.Expected, client.Feed = o.Expected, o.Feed
		client.FailbackDelay, client.History = o.FailbackDelay, cmp.Or(o.History, client.History)
		client.OnMayBurst = o.OnMayBurst
		client.Cadence = cmp.Or(o.Cadence, client.Cadence)
		if o.Feed != nil && o.Feed.IsResponse() {
			return fetch.OpenResponse(ctx, client, formats, o)
		}
		return fetch.Open(ctx, client, formats)
	}
	return nil, fmt.Errorf("unsupported URL scheme %s://", l.URL.Scheme)
}

// selectProgram reduces an MPEG-TS source to one program. If that does not exist, the error lists those that do.
func selectProgram(ctx context.Context, s live.Source, program string) error {
	n, err := strconv.ParseUint(program, 10, 16)
	m := s.Features().TS
	if m == nil || err != nil {
		return live.BadSourcef("cannot select program %.20q: #program= needs a number and an MPEG-TS source", program)
	}
	if m.SelectProgram(int(n)); n == 0 {
		return nil // 0 selects all programs
	}
	filter, now, filterErr := mpegts.KeyframeGate{Program: int(n)}, time.Now(), error(nil)
	err = m.Peek(ctx, func(ts []byte) bool {
		if filterErr == nil {
			_, filterErr = filter.Filter(ts, now)
		}
		return filterErr != nil || filter.HasProgram()
	})
	if filterErr != nil {
		return live.BadSourcef("%w", filterErr)
	}
	return err
}
