package rtsp

import (
	"errors"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

// errURL reports a request URL that is not an absolute RTSP URL (RFC 2326 §3.2).
var errURL = errors.New("not an absolute RTSP URL")

// isAbsolute reports whether req has an absolute rtsp or rtsps URL without a fragment (RFC 2326 §3.2).
func isAbsolute(req *wire.Request) bool {
	u, err := req.Target()
	return err == nil && (u.Scheme == "rtsp" || u.Scheme == "rtsps") && u.Host != "" && !strings.Contains(req.URL, "#")
}

// trackOf returns the track number at the end of a request's path, or at the end of its query, where ffmpeg puts it.
func trackOf(req *wire.Request) (track int, named bool, err error) {
	u, err := req.Target()
	if err != nil {
		return 0, false, &proxy.Refusal{Reason: proxy.BadRequest, Err: errURL} // err would quote the URL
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

// setupTrack returns the track number of a SETUP. The URL may omit it if the stream has only one playable track. An
// aggregate SETUP of several tracks is refused (RFC 2326 §11.3.9).
func setupTrack(st Stream, req *wire.Request) (track int, err error) {
	track, named, err := trackOf(req)
	if err != nil {
		return 0, err
	}
	only, n := 0, 0
	for i, m := range st.Media() {
		if m.IsPlayable() {
			if named && i == track {
				return track, nil
			}
			if n == 0 || !strings.HasPrefix(m.Encoding, "X-") { // private formats beside it are not for players
				only = i
				n++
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

// stripSecrets removes the userinfo and the query, which may hold a token, so that a response can repeat the URL.
func stripSecrets(url string) string {
	url, _, _ = strings.Cut(url, "?")
	scheme, rest, _ := strings.Cut(url, "://")
	host, path, _ := strings.Cut(rest, "/")
	return scheme + "://" + host[strings.LastIndexByte(host, '@')+1:] + "/" + path
}

// contentBase returns the Content-Base header for the URL of a DESCRIBE.
func contentBase(url string) string { return strings.TrimRight(stripSecrets(url), "/") + "/" }

// trackURL returns a track's URL for the RTP-Info header: the SETUP URL without userinfo and query. If the client put
// "/trackID=N" after the query, trackURL appends it to the path.
func trackURL(url string, track int) string {
	if _, query, _ := strings.Cut(url, "?"); strings.Contains(query, "/trackID=") {
		return contentBase(url) + "trackID=" + strconv.Itoa(track)
	}
	return stripSecrets(url)
}

// sessionID returns the ID in the request's Session header, or "" (RFC 2326 §12.37).
func sessionID(req *wire.Request) string {
	id, _ := wire.ParseSession(req.Header.Get("Session"))
	return id
}
