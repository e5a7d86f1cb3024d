package origintest

import (
	"encoding/binary"
	"math/rand/v2"
	"sync/atomic"

	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/headers"

	wrtp "weir/proxy/rtp"
)

// ssrcs gives live streams other SSRCs than gortsplib did, which fixes them for
// the life of a stream: they are patched on their way into a TCP connection.
type ssrcPatcher struct {
	live    [tracks][]uint32 // as gortsplib has them, by track; guarded by live.mu, as is change
	aliases atomic.Pointer[map[uint32]*ssrcAlias]
}

// An alias is what an SSRC is called since a change.
type ssrcAlias struct {
	ssrc   uint32
	from   uint32     // the least time stamp of packets that are called so: others have waited to be written
	before *ssrcAlias // for those; nil: gortsplib's
}

// change picks new ones for packets whose time stamps are not before from, by track.
func (s *ssrcPatcher) change(from [tracks]uint32) {
	m := map[uint32]*ssrcAlias{}
	for i, all := range s.live {
		for _, ssrc := range all {
			m[ssrc] = &ssrcAlias{rand.Uint32(), from[i], s.newest(ssrc)}
		}
	}
	s.aliases.Store(&m)
}

// newest is the last alias of an SSRC; nil for none.
func (s *ssrcPatcher) newest(ssrc uint32) *ssrcAlias {
	if m := s.aliases.Load(); m != nil {
		return (*m)[ssrc]
	}
	return nil
}

// of returns what an SSRC is called in a packet with a time stamp.
func (s *ssrcPatcher) aliasAt(ssrc, timestamp uint32) uint32 {
	for a := s.newest(ssrc); a != nil; a = a.before {
		if int32(timestamp-a.from) >= 0 {
			return a.ssrc
		}
	}
	return ssrc
}

// patch changes what a server writes, if it is an interleaved frame: gortsplib
// writes each with one call, from a buffer that nobody else reads.
func (s *ssrcPatcher) patch(b []byte) {
	if len(b) < 16 || b[0] != '$' || s.aliases.Load() == nil {
		return
	}
	p := b[4:]
	if !isRTCP(p) {
		s.patchAt(p[8:], wrtp.Timestamp(p))
		return
	}
	_, _, timestamp, _ := wrtp.ParseSenderReport(p) // those of live streams begin with a sender report
	for len(p) >= 8 {                               // each packet of a compound begins with whom it is from, or about
		s.patchAt(p[4:], timestamp)
		p = p[min(len(p), 4+4*int(binary.BigEndian.Uint16(p[2:]))):]
	}
}

func (s *ssrcPatcher) patchAt(b []byte, timestamp uint32) {
	binary.BigEndian.PutUint32(b, s.aliasAt(binary.BigEndian.Uint32(b), timestamp))
}

// isRTCP: RFC 5761 §4.
func isRTCP(p []byte) bool { return p[1] >= 192 && p[1] <= 223 }

// announce corrects the SSRC in the answer to SETUP.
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
