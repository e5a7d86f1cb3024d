package rtspclient

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy/wire"
)

// parseSession reads "id;timeout=60". 60 s is what counts if nothing is said (RFC
// 2326 §12.37).
func parseSession(s string) (id string, timeout time.Duration) {
	id, timeout = wire.ParseSession(s)
	return id, cmp.Or(timeout, time.Minute)
}

// A transport is what matters to us in a Transport header of an answer.
type transportReply struct {
	tcp         bool
	hasChannels bool       // it names channels
	rtp, rtcp   int        // channels (-1 for none) or server's ports (0 for none)
	source      netip.Addr // invalid if it names none, or one by name
	ssrc        *uint32
}

func parseTransport(s string) (t transportReply) {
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
			t.ssrc = parseUint32(v, 16)
		}
	}
	return t
}

// pair reads "4-5" or "4", none standing for what is not there.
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

// number reads up to 32 bits, nil for anything else.
func parseUint32(s string, base int) *uint32 {
	n, err := strconv.ParseUint(s, base, 32)
	if err != nil {
		return nil
	}
	u := uint32(n)
	return &u
}

// rtpInfos parses the RTP-Info header. It tolerates a missing "url=" at the start, and unknown parameters after a URL.
func rtpInfos(h wire.Header) []wire.RTPInfo {
	infos := wire.ParseRTPInfo("url=" + strings.TrimPrefix(h.Get("RTP-Info"), "url="))
	for i := range infos {
		infos[i].URL, _, _ = strings.Cut(infos[i].URL, ";")
	}
	return slices.DeleteFunc(infos, func(i wire.RTPInfo) bool { return i.URL == "" })
}

// infoOf finds the n-th of all tracks: by its URL, by the end of it, or, since
// servers differ there, by its place if every track has one.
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
