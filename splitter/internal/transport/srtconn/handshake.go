package srtconn

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/datarhei/gosrt/packet"
)

const (
	handshakeSize = 48       // without extensions
	magic         = 0x4a17   // marks a listener's induction response (§4.3.1.1)
	srtVersion    = 0x010401 // the version of libsrt whose features this package has
	maxMTU        = 1500
	minMTU        = overhead + tsPacketSize
)

var errRendezvous = errors.New("the SRT peer is in rendezvous mode, which is not supported")

// A Rejection is the reason for refusing a handshake, as srt_getrejectreason in libsrt returns it. From 1000 on, it is
// 1000 plus an HTTP status code, with the exception of RejectOverload.
type Rejection int

// The rejections that this package sends, and those of the access control guidelines that differ from HTTP.
const (
	rejectPeer       Rejection = 2
	rejectRogue      Rejection = 4
	rejectBacklog    Rejection = 5
	rejectVersion    Rejection = 8
	RejectBadSecret  Rejection = 10
	RejectUnsecure   Rejection = 11
	rejectMessageAPI Rejection = 12
	rejectCongestion Rejection = 13
	rejectFilter     Rejection = 14
	rejectGroup      Rejection = 15
	rejectCrypto     Rejection = 17
	RejectOverload   Rejection = 1402
)

// RejectStatus returns the rejection for an HTTP status code.
func RejectStatus(code int) Rejection { return Rejection(1000 + code) }

var rejectionText = map[Rejection]string{
	rejectPeer:       "rejected by the application",
	rejectRogue:      "invalid handshake",
	rejectBacklog:    "too many callers",
	rejectVersion:    "SRT 1.3 or later is required",
	RejectBadSecret:  "wrong passphrase",
	RejectUnsecure:   "only one side has a passphrase",
	rejectMessageAPI: "only live mode is supported",
	rejectCongestion: "only live mode is supported",
	rejectFilter:     "packet filters, such as FEC, are not supported",
	rejectGroup:      "bonding is not supported",
	rejectCrypto:     "only AES-CTR is supported",
	RejectOverload:   "overloaded",
}

// Error returns the code and its meaning. A code from 1000 up is an HTTP status plus 1000.
func (r Rejection) Error() string {
	text := rejectionText[r]
	if text == "" {
		text = strings.ToLower(http.StatusText(int(r) - 1000))
	}
	return strings.TrimSuffix(fmt.Sprintf("SRT rejection %d: %s", int(r), text), ": ")
}

// rejectionBase is added to a Rejection to make a handshake type (§4.3). gosrt, and so MediaMTX, leaves it out for
// HTTP status codes, which libsrt then reports as unknown.
const rejectionBase = 1000

func rejectionOf(t packet.HandshakeType) Rejection {
	if t >= 1400 && t < 1600 {
		return Rejection(t)
	}
	return Rejection(int32(t - rejectionBase))
}

// A handshake is a parsed handshake packet.
type handshake struct {
	packet.CIFHandshake
	hasFilter, hasGroup bool
}

func isHandshake(p packet.Packet) bool {
	return p.Header().IsControlPacket && p.Header().ControlType == packet.CTRLTYPE_HANDSHAKE
}

// parseHandshake parses the body of a handshake packet, which it may modify.
func parseHandshake(body []byte) (*handshake, error) {
	if len(body) < handshakeSize || len(body)%4 != 0 { // Unmarshal panics on a partial word after the extensions
		return nil, fmt.Errorf("%w: it has %d bytes", errMalformed, len(body))
	}
	const keySizeAt = 4 + 15 // in the extension, in words (§3.2.2)
	var h handshake
	for rest := body[handshakeSize:]; len(rest) > 0; {
		size := min(len(rest), 4+4*int(word(rest, 0)&0xffff))
		switch packet.CtrlSubType(binary.BigEndian.Uint16(rest)) {
		case packet.EXTTYPE_FILTER:
			h.hasFilter = true
		case packet.EXTTYPE_GROUP:
			h.hasGroup = true
		case packet.EXTTYPE_KMREQ, packet.EXTTYPE_KMRSP:
			if size == 8 { // instead of a key, the state of a listener that does not enforce encryption
				return nil, keyStateRejection(rest[4] | rest[7])
			}
			// Unmarshal wants the Encryption Field to match the key, but libsrt has its own setting there.
			if size > keySizeAt {
				binary.BigEndian.PutUint16(body[4:], uint16(rest[keySizeAt]/2))
			}
		}
		rest = rest[size:]
	}
	if err := h.Unmarshal(body); err != nil {
		return nil, fmt.Errorf("%w: %s", errMalformed, err.Error())
	}
	return &h, nil
}

// keyStateRejection takes a KM state (§3.2.2), which peers send in either byte order.
func keyStateRejection(state byte) Rejection {
	if uint32(state) == packet.KM_NOSECRET {
		return RejectUnsecure
	}
	return RejectBadSecret
}

// check returns why the peer's conclusion is unacceptable, or 0.
func (h *handshake) check() Rejection {
	switch {
	case h.Version != 5:
		return rejectVersion
	case !h.HasHS, h.MaxTransmissionUnitSize < minMTU, h.MaxFlowWindowSize == 0:
		return rejectRogue
	case h.SRTHS.SRTFlags.STREAM:
		return rejectMessageAPI
	case h.HasCongestionCtl && h.CongestionCtl != "live":
		return rejectCongestion
	case h.hasFilter:
		return rejectFilter
	case h.hasGroup:
		return rejectGroup
	case h.HasKM && h.SRTKM.Cipher != cipherAESCTR:
		return rejectCrypto
	}
	return 0
}

// peer describes the sender of a conclusion that has passed check.
func (h *handshake) peer(at Route, cfg Config) peer {
	flags := h.SRTHS.SRTFlags
	latency, hasTSBPD := h.SRTHS.SendTSBPDDelay, flags.TSBPDSND
	if cfg.IsSender {
		latency, hasTSBPD = h.SRTHS.RecvTSBPDDelay, flags.TSBPDRCV
	}
	return peer{
		Route: at, id: h.SRTSocketId, firstSeq: h.InitialPacketSequenceNumber.Val(),
		latency: max(cfg.Latency, time.Duration(latency)*time.Millisecond),
		mtu:     int(min(h.MaxTransmissionUnitSize, maxMTU)), window: int(min(h.MaxFlowWindowSize, window)),
		hasTSBPD: hasTSBPD, canDrop: hasTSBPD && flags.TLPKTDROP, repeatsNAKs: flags.PERIODICNAK,
	}
}

// newHandshake returns the fields that all handshakes of one side share.
func newHandshake(t packet.HandshakeType, id, firstSeq uint32, to Route) packet.CIFHandshake {
	h := packet.CIFHandshake{
		Version: 5, HandshakeType: t, SRTSocketId: id, InitialPacketSequenceNumber: wrap(firstSeq),
		MaxTransmissionUnitSize: maxMTU, MaxFlowWindowSize: window,
	}
	h.PeerIP.FromNetIP(to.Remote.Addr().AsSlice())
	return h
}

// newExtension returns the SRT extension of a conclusion (§3.2.1.1).
func newExtension(latency time.Duration) *packet.CIFHandshakeExtension {
	ms := uint16(min(latency.Milliseconds(), math.MaxUint16))
	return &packet.CIFHandshakeExtension{
		SRTVersion: srtVersion, RecvTSBPDDelay: ms, SendTSBPDDelay: ms,
		SRTFlags: packet.CIFHandshakeExtensionFlags{
			TSBPDSND: true, TSBPDRCV: true, CRYPT: true, TLPKTDROP: true, PERIODICNAK: true, REXMITFLG: true,
		},
	}
}

// marshalHandshake stamps h with the current time, from which the peer derives when to play each packet (§4.5.1.1).
func marshalHandshake(h packet.CIFHandshake, to uint32, start time.Time) []byte {
	return marshal(packet.PacketHeader{IsControlPacket: true, DestinationSocketId: to, Timestamp: timestamp(start)},
		encode(&h))
}

// randomID returns a socket ID or a first sequence number. Bit 30 would mark a group, and 0 a listener.
func randomID() uint32 {
	var b [4]byte
	rand.Read(b[:]) //nolint:errcheck // never fails
	return max(1, word(b[:], 0)>>2)
}
