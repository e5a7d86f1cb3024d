package rtspclient

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy/format/wire"
)

// parseSession parses a Session header. The timeout defaults to 60 s (RFC 2326 §12.37).
func parseSession(s string) (id string, timeout time.Duration) {
	id, timeout = wire.ParseSession(s)
	return id, cmp.Or(timeout, time.Minute)
}

// A setupTransportParams holds the parameters of a SETUP response's Transport header that the client uses.
type setupTransportParams struct {
	tcp         bool
	hasChannels bool       // the header has a valid interleaved parameter
	rtp, rtcp   int        // channels (-1 if absent) or server ports (0 if absent)
	source      netip.Addr // zero if absent or a host name
	ssrc        *uint32
}

func parseTransport(s string) (t setupTransportParams) {
	s, _, _ = strings.Cut(s, ",")
	for k, v := range wire.Params(s) {
		switch k {
		case "rtp/avp/tcp", "rtp/savp/tcp":
			t.tcp = true
		case "interleaved":
			t.rtp, t.rtcp = parsePair(v, 255, -1)
			t.hasChannels = t.rtp >= 0
		case "server_port":
			t.rtp, t.rtcp = parsePair(v, 65535, 0)
		case "source":
			if a, err := netip.ParseAddr(v); err == nil {
				t.source = a.Unmap()
			}
		case "ssrc":
			t.ssrc = nil
			if n, err := strconv.ParseUint(v, 16, 32); err == nil {
				ssrc := uint32(n)
				t.ssrc = &ssrc
			}
		}
	}
	return t
}

// parsePair parses a port or channel range such as "4-5" or "4". In place of a missing or invalid number, it returns
// the argument none.
func parsePair(s string, limit uint64, none int) (a, b int) {
	first, second, _ := strings.Cut(s, "-")
	read := func(s string) int {
		n, err := strconv.ParseUint(s, 10, 16)
		if err != nil || n > limit {
			return none
		}
		return int(n)
	}
	return read(first), read(second)
}

// rtpInfos parses the RTP-Info header. It tolerates a missing "url=" at the start, and unknown parameters after a URL.
func rtpInfos(h wire.Header) []wire.RTPInfo {
	infos := wire.ParseRTPInfo("url=" + strings.TrimPrefix(h.Get("RTP-Info"), "url="))
	for i := range infos {
		infos[i].URL, _, _ = strings.Cut(infos[i].URL, ";")
	}
	return slices.DeleteFunc(infos, func(i wire.RTPInfo) bool { return i.URL == "" })
}

// findRTPInfo returns the RTP-Info entry for track t. n is the track's index, and all is the number of tracks. Servers
// differ in the URLs that they send, so findRTPInfo accepts the track's full URL or one that ends in its a=control
// value. Failing that, it returns entry n if there is one entry per track.
func findRTPInfo(infos []wire.RTPInfo, t *track, n, all int) *wire.RTPInfo {
	control := strings.TrimLeft(t.media.Control, "/")
	for i := range infos {
		u := infos[i].URL
		if u == t.url || control != "" && (u == control || strings.HasSuffix(u, "/"+control)) {
			return &infos[i]
		}
	}
	if len(infos) == all {
		return &infos[n]
	}
	return nil
}
