package origintest

import (
	"encoding/binary"
	"math/rand/v2"
	"sync/atomic"

	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/headers"

	wrtp "weir/proxy/format/rtp"
)

// An ssrcPatcher changes the SSRCs of live streams, which gortsplib keeps constant, by rewriting interleaved packets as
// they are written.
type ssrcPatcher struct {
	live    [tracks][]uint32 // gortsplib's SSRCs by track; liveSource.mu guards them and calls of change
	aliases atomic.Pointer[map[uint32]*ssrcOverride]
}

// An ssrcOverride replaces an SSRC from a given timestamp on.
type ssrcOverride struct {
	ssrc   uint32
	from   uint32        // first timestamp that uses the alias; older packets may still be queued
	before *ssrcOverride // alias for older packets; nil means gortsplib's SSRC
}

// change picks new SSRCs for the packets of each track whose timestamp is at least from[track].
func (s *ssrcPatcher) change(from [tracks]uint32) {
	m := map[uint32]*ssrcOverride{}
	for i, all := range s.live {
		for _, ssrc := range all {
			m[ssrc] = &ssrcOverride{rand.Uint32(), from[i], s.newest(ssrc)}
		}
	}
	s.aliases.Store(&m)
}

// newest returns the latest replacement for gortsplib's SSRC ssrc, or nil if there is none.
func (s *ssrcPatcher) newest(ssrc uint32) *ssrcOverride {
	if m := s.aliases.Load(); m != nil {
		return (*m)[ssrc]
	}
	return nil
}

// aliasAt returns the SSRC to send for a packet with the given timestamp.
func (s *ssrcPatcher) aliasAt(ssrc, timestamp uint32) uint32 {
	for a := s.newest(ssrc); a != nil; a = a.before {
		if int32(timestamp-a.from) >= 0 {
			return a.ssrc
		}
	}
	return ssrc
}

// patch rewrites the SSRCs in b if it is an interleaved frame. gortsplib writes each frame in one call, from a private
// buffer.
func (s *ssrcPatcher) patch(b []byte) {
	if len(b) < 16 || b[0] != '$' || s.aliases.Load() == nil {
		return
	}
	p := b[4:]
	if !isRTCP(p) {
		s.patchAt(p[8:], wrtp.Timestamp(p))
		return
	}
	_, _, timestamp, _ := wrtp.ParseSenderReport(p) // live RTCP always starts with a sender report
	for len(p) >= 8 {                               // each packet of a compound starts with an SSRC
		s.patchAt(p[4:], timestamp)
		p = p[min(len(p), 4+4*int(binary.BigEndian.Uint16(p[2:]))):]
	}
}

func (s *ssrcPatcher) patchAt(b []byte, timestamp uint32) {
	binary.BigEndian.PutUint32(b, s.aliasAt(binary.BigEndian.Uint32(b), timestamp))
}

// isRTCP distinguishes RTCP from RTP by the packet type (RFC 5761 §4).
func isRTCP(p []byte) bool { return p[1] >= 192 && p[1] <= 223 }

// patchTransport replaces the SSRC in the Transport header of a SETUP response.
func (s *ssrcPatcher) patchTransport(res *base.Response) {
	var t headers.Transport
	if err := t.Unmarshal(res.Header["Transport"]); err != nil || t.SSRC == nil {
		return
	}
	if a := s.newest(*t.SSRC); a != nil {
		t.SSRC = &a.ssrc
		res.Header["Transport"] = t.Marshal()
	}
}
