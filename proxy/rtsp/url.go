package rtsp

import (
	"errors"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// errURL is a URL that is not absolute, or not for RTSP (RFC 2326 §3.2).
var errURL = errors.New("not a URL for RTSP")

// absolute reports whether a request names what it wants in full (RFC 2326 §3.2).
func isAbsolute(req *wire.Request) bool {
	u, err := req.Target()
	return err == nil && (u.Scheme == "rtsp" || u.Scheme == "rtsps") && u.Host != "" && !strings.Contains(req.URL, "#")
}

// trackOf is the track that a URL names, at the end of its path or behind the query,
// where ffmpeg puts it.
func trackOf(req *wire.Request) (track int, named bool, err error) {
	u, err := req.Target()
	if err != nil {
		return 0, false, &proxy.Refusal{Reason: proxy.BadRequest, Err: errURL} // err quotes it
	}
	where := u.EscapedPath()
	if strings.Contains(u.RawQuery, "/trackID=") {
		where = u.RawQuery
	}
	_, track, named = sdp.SplitTrack(where)
	if !named && strings.Contains(where, "/trackID=") {
		return 0, false, &proxy.Refusal{Reason: proxy.NotFound}
	}
	return track, named, nil
}

// trackIn is the track of a stream that a SETUP is about. It need not name the only one that there is for
// viewers. Where there are several they are not set up as one (RFC 2326 §11.3.9).
func setupTrack(st Stream, req *wire.Request) (track int, err error) {
	track, named, err := trackOf(req)
	if err != nil {
		return 0, err
	}
	only, n := 0, 0
	for i, m := range st.Media() {
		if m.IsPlayable() {
			only = i
			n++
			if named && i == track {
				return track, nil
			}
		}
	}
	switch {
	case named || n == 0:
		return 0, &proxy.Refusal{Reason: proxy.NotFound}
	case n > 1:
		return 0, &proxy.Refusal{Reason: proxy.NotAggregate}
	}
	return only, nil
}

// bare is a URL without credentials and query: a query may hold a token, and neither
// is said again.
func stripSecrets(url string) string {
	url, _, _ = strings.Cut(url, "?")
	scheme, rest, _ := strings.Cut(url, "://")
	host, path, _ := strings.Cut(rest, "/")
	return scheme + "://" + host[strings.LastIndexByte(host, '@')+1:] + "/" + path
}

// contentBase is what tracks are relative to.
func contentBase(url string) string { return strings.TrimRight(stripSecrets(url), "/") + "/" }

// trackURL is the URL of a SETUP as RTP-Info names the track: as it came, or in full
// where the name stood behind the query.
func trackURL(url string, track int) string {
	if _, query, _ := strings.Cut(url, "?"); strings.Contains(query, "/trackID=") {
		return contentBase(url) + "trackID=" + strconv.Itoa(track)
	}
	return stripSecrets(url)
}

// sessionID is what a request's Session field names (RFC 2326 §12.37), "" for nothing.
func sessionID(req *wire.Request) string {
	id, _ := wire.ParseSession(req.Header.Get("Session"))
	return id
}
