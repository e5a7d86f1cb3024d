package progressive

import (
	"context"
	"errors"
	"fmt"
	"mime"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/icy"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

// An icecastSource reads an Icecast or SHOUTcast stream.
type icecastSource struct {
	*icy.Reader
	seam   *icy.ReconnectDeduplicator
	cancel func()
}

// RadioFormat reads Icecast and SHOUTcast streams.
var RadioFormat = fetch.StreamFormat{Matches: mayBeRadio, Open: openRadio, IsContinuous: true}

// mayBeRadio reports whether a response may be an Icecast or SHOUTcast stream. It accepts a missing or generic
// Content-Type, since icy.Open checks the body.
func mayBeRadio(res *fetch.ProbedResponse) bool {
	if playlist.IsHLS(res.Head) || res.IsSDP() || res.IsFLV() {
		return false
	}
	media, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type"))
	return fetch.IsLabeledAudio(res.Response) || media == "application/ogg" || media == "" ||
		media == "application/octet-stream"
}

// openRadio opens an Icecast or SHOUTcast response as a source. It reads the body until the audio codec is known.
func openRadio(ctx context.Context, res *fetch.ProbedResponse) (live.Source, error) {
	if res.IsFile() && res.Header.Get("Icy-Name") == "" {
		return nil, live.BadSourcef("the URL is a file of %d bytes, not a live radio stream", res.ContentLength)
	}
	s, err := icy.Open(res.Header, res.Reader)
	if errors.Is(err, icy.ErrFormat) {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	}
	if err != nil {
		return nil, fetch.PreferTimeout(ctx, fmt.Errorf("no audio received from the radio server: %w", err))
	}
	cadence := res.Client.Cadence
	s.OnPaced, s.OnReplay, s.OnHeld = cadence.NotePaced, cadence.NoteReplay, cadence.NotePacket
	return &icecastSource{s, &icy.ReconnectDeduplicator{}, res.Cancel}, nil
}

// Features implements live.Source.
func (r *icecastSource) Features() live.SourceFeatures {
	return live.SourceFeatures{Resumable: r}
}

// Description implements live.Source.
func (r *icecastSource) Description() *sdp.Session { return r.About }

// Follow implements live.ResumableSource.
func (r *icecastSource) Follow(before live.ResumableSource) {
	if b, ok := before.(*icecastSource); ok {
		r.seam = b.seam
	}
}

// Run implements live.Source.
func (r *icecastSource) Run(ctx context.Context, to live.Sink) error {
	defer context.AfterFunc(ctx, r.cancel)()
	err := r.Reader.Run(ctx, r.seam, to)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("the radio stream ended: %w", err)
}

// Close implements live.Source. It keeps the state that Follow needs.
func (r *icecastSource) Close() {
	r.cancel()
	r.Reader, r.cancel = nil, func() {}
}
