package splitter

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"weir/proxy"
	"weir/splitter/dash"
	"weir/splitter/hls"
	"weir/splitter/mp4"
)

// What the HLS and the DASH of a feed are called, below the feed's path. All else that those name begins with hls.Prefix.
const (
	indexName    = "/index.m3u8"
	plainName    = "/plain.m3u8" // without low latency, for players that do it badly
	manifestName = "/manifest.mpd"
)

// playlists answers for the HLS and the DASH of a feed.
func (s *Splitter) playlists(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	f, err := s.openFeed(r.Context(), v)
	switch {
	case err == nil:
		s.serveHLS(w, r, f, v.Route.Suffix)
	case unknownTo(err):
		return false
	default:
		s.refuseHTTP(w, err)
	}
	return true
}

// serveHLS answers one request of a player.
func (s *Splitter) serveHLS(w http.ResponseWriter, r *http.Request, f *feed, name string) {
	v := proxy.ViewerFrom(r.Context())
	ticket := s.admitHTTP(w, r)
	if ticket == nil {
		return
	}
	defer ticket.Close()
	if terms, err := hls.ParseContinuity(r.Header.Get(liveField)); v.Peer && err == nil {
		f.hlsOutput.promised(terms)
	}
	p, err := f.hlsOutput.enter(v)
	if err != nil {
		ticket.Failed()
		s.refuseHLS(w, err)
		return
	}
	defer f.hlsOutput.players.done(p)
	a, err := f.hlsOutput.ask(r.Context(), name, r.URL.Query())
	if v.Peer && !errors.Is(err, hls.ErrEnded) {
		w.Header().Set(liveField, f.hlsOutput.terms().String())
	}
	if err != nil {
		ticket.Failed()
		s.refuseHLS(w, err)
		return
	}
	for _, n := range s.writeAnswer(w, r, a) {
		ticket.Sent(n)
		p.bytes.Add(uint64(n))
		f.stream.sent.Add(uint64(n))
	}
}

// writeAnswer returns how many bytes went out of each piece. What has a number in its name never changes.
func (s *Splitter) writeAnswer(w http.ResponseWriter, r *http.Request, a *hls.Response) (sent []int) {
	h := w.Header()
	h.Set("Content-Type", a.Type)
	h.Set("Content-Length", strconv.Itoa(a.Size()))
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Cache-Control", cacheControl(a.Keeps))
	if r.Method == http.MethodHead {
		return nil
	}
	for _, b := range a.Pieces {
		n, err := w.Write(b)
		if sent = append(sent, n); err != nil {
			return sent
		}
	}
	return sent
}

// refuseHLS says why there is no playlist or no part of it, with the codes that players know (rfc8216bis §6.2.5.2).
func (s *Splitter) refuseHLS(w http.ResponseWriter, err error) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	refusal := (*proxy.Refusal)(nil)
	switch {
	case errors.As(err, &refusal):
	case errors.Is(err, mp4.ErrTracks):
		http.Error(w, "The stream has "+err.Error(), http.StatusUnsupportedMediaType)
		return
	case errors.Is(err, dash.ErrRetry):
		w.Header().Set("Cache-Control", "no-store")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	case errors.Is(err, hls.ErrDirectives):
		refusal = &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	case errors.Is(err, hls.ErrNotFound):
		refusal = &proxy.Refusal{Reason: proxy.NotFound, Err: err}
	default:
		refusal = &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second, Err: err}
	}
	s.refuseHTTP(w, refusal)
}
