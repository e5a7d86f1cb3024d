package health

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/protocol/forward"
)

const (
	// maxHeaderBytes limits the response headers that a probe reads, including those of 1xx responses.
	maxHeaderBytes = 256 << 10

	staleAfter = 30 * time.Second // minimum age of a stale playlist; tolerates encoder hiccups
)

// request sends a GET for the probe's path and returns the final response. The connection is not reused.
func (p *Probe) request(c net.Conn, t Target) (*http.Response, error) {
	req := &http.Request{
		Method: http.MethodGet, URL: p.URL(t), Host: t.URL.Host, Header: http.Header{"User-Agent": {"Weir"}},
		Close: true,
	}
	if user := t.URL.User; user != nil {
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
	maps.Copy(req.Header, t.Header)
	if host := t.Header.Get("Host"); host != "" {
		req.Host = host
	}
	c = &forward.ICYConn{Conn: c}
	if err := req.Write(c); err != nil {
		return nil, err
	}
	limited := &io.LimitedReader{R: c, N: maxHeaderBytes}
	br := bufio.NewReader(limited)
	for {
		res, err := http.ReadResponse(br, req)
		if err != nil && limited.N == 0 {
			return nil, fmt.Errorf("response headers exceed %d KiB", maxHeaderBytes>>10)
		}
		if err != nil || res.StatusCode >= 200 || res.StatusCode == http.StatusSwitchingProtocols {
			limited.N = 2 * playlist.MaxSize // with room for chunk framing
			return res, err
		}
	}
}

func (p *Probe) get(c net.Conn, t Target) error {
	res, err := p.request(c, t)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode < p.Low || res.StatusCode > p.High {
		return &statusError{res.StatusCode, proxy.RedactPhrase(res.Status)}
	}
	return nil
}

func (p *Probe) playlist(c net.Conn, t Target, now time.Time) error {
	res, err := p.request(c, t)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return &statusError{res.StatusCode, proxy.RedactPhrase(res.Status)}
	}
	text, err := io.ReadAll(io.LimitReader(res.Body, playlist.MaxSize))
	if err != nil {
		return err
	}
	pl, err := parsePlaylist(text)
	if err != nil {
		return err
	}
	return p.seen.advance(pl, now)
}

// A mediaPlaylist holds the fields of an HLS media playlist (RFC 8216) that show whether it advances.
type mediaPlaylist struct {
	sequence uint64 // media sequence number of the first segment
	last     string // URI of the last segment or part
	target   time.Duration
	ended    bool
}

func parsePlaylist(text []byte) (pl mediaPlaylist, err error) {
	h, err := playlist.ReadHLS(text)
	switch {
	case err != nil:
		return pl, err
	case h.Multivariant:
		return pl, errors.New("a multivariant playlist never advances; probe one of its media playlists")
	}
	pl = mediaPlaylist{sequence: h.Sequence, target: h.Target, ended: h.Ended}
	if h.Open > 0 {
		pl.last = h.Parts[len(h.Parts)-1].URI
	} else if n := len(h.Segments); n > 0 {
		pl.last = h.Segments[n-1].URI
	}
	return pl, nil
}

// playlistProgress is the last observed position of a live playlist, and the time at which it was first seen.
type playlistProgress struct {
	sequence uint64
	last     string
	since    time.Time
}

func (p *playlistProgress) advance(pl mediaPlaylist, now time.Time) error {
	if pl.ended {
		return nil
	}
	if p.since.IsZero() || p.sequence != pl.sequence || p.last != pl.last {
		*p = playlistProgress{pl.sequence, pl.last, now}
		return nil
	}
	if stuck := now.Sub(p.since); stuck > max(3*pl.target, staleAfter) {
		return fmt.Errorf("the playlist has not advanced for %v", stuck.Round(time.Second))
	}
	return nil
}
