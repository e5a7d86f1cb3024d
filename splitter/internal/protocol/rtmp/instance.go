package rtmp

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"

	"weir/proxy"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/input/publish"
)

// Presets for Wowza and Adobe's server append the default instance to the application, as in live/_definst_, which
// means the same as live. Viewers, credentials and pushes may name either path, so such an encoder publishes both. An
// alias would let the permission for one path open the other.
const defaultInstance = "/_definst_"

// withoutInstance returns a copy of v for the path without the default instance, or nil if v does not name that.
func withoutInstance(v *proxy.Viewer) *proxy.Viewer {
	app, key, ok := strings.Cut(v.Path, defaultInstance+"/")
	if !ok {
		return nil
	}
	short := *v
	short.Path, short.Target = app+"/"+key, strings.Replace(v.Target, defaultInstance, "", 1)
	return &short
}

// accept admits v at its path, and at the one without the default instance. It fails only if both are refused. An
// encoder that goes to an origin is admitted only at the path that the origin will use.
func (s *Server) accept(ctx context.Context, v *proxy.Viewer) (admitted []*publish.Publisher, refusal error) {
	hub, viewers := s.cfg.Publishers, []*proxy.Viewer{v}
	if at := atOrigin(v); hub.Alias(at.Path) != "" && !hub.IsOpen(v.Path) {
		viewers[0] = at
	} else if short := withoutInstance(v); short != nil && hub.IsOpen(short.Path) {
		viewers = append(viewers, short)
	}
	for _, v := range viewers {
		if p, err := hub.Accept(ctx, v); err != nil {
			refusal = err
		} else {
			admitted = append(admitted, p)
		}
	}
	if len(admitted) == 0 {
		return nil, refusal
	}
	return admitted, nil
}

// resolveInstance returns the viewer for the path without the default instance, if only that one is published. If the
// stream is an RTMP origin's, it returns the viewer for the path that the origin will use.
func (s *Server) resolveInstance(v *proxy.Viewer) *proxy.Viewer {
	hub, short, at := s.cfg.Publishers, withoutInstance(v), atOrigin(v)
	switch {
	case s.cfg.Feeds.IsReserved(v.Path), s.cfg.Feeds.IsSource(v.Path), hub.HasPublisher(v.Path):
	case short != nil && hub.HasPublisher(short.Path):
		return short
	case s.cfg.Feeds.PullsOverRTMP(at.Path):
		return at
	}
	return v
}

// A teeReader writes a copy of each tag that it reads.
type teeReader struct {
	*mediaReader
	to  io.Writer
	buf []byte
}

// ReadTag implements flv.TagReader.
func (r *teeReader) ReadTag() (message, error) {
	m, err := r.mediaReader.ReadTag()
	if err == nil && slices.Contains([]flv.TagType{flv.Audio, flv.Video, flv.Data}, m.Type) {
		r.buf = m.Append(r.buf[:0])
		r.to.Write(r.buf) //nolint:errcheck // the second publisher has ended
	}
	return m, err
}

// runBoth runs two publishers with the media of one connection, until the first ends.
func runBoth(first, second *publish.Publisher, tags *mediaReader) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	r, w := io.Pipe()
	defer w.Close()
	wg.Go(func() {
		defer proxy.Recover(second.Log(), proxy.ScopeSource, nil)
		defer r.Close()
		runPublisher(second, flv.NewReader(r), func() { r.Close() }) //nolint:errcheck // it logs the cause
	})
	return runPublisher(first, &teeReader{mediaReader: tags, to: w}, tags.conn.expire)
}
