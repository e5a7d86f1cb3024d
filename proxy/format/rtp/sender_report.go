package rtp

import (
	"encoding/binary"
	"strings"
	"time"
)

// ntpEpoch is the number of seconds from the NTP epoch (1900) to the Unix epoch.
const ntpEpoch = 2208988800

// A SenderReport is an RTCP sender report, which relates a track's RTP timestamps to the wall clock (RFC 3550 §6.4.1).
type SenderReport struct {
	SSRC    uint32
	Time    time.Time
	RTP     uint32 // the RTP timestamp at Time
	Packets uint32
	Octets  uint32  // payload bytes sent
	Note    *string // now-playing title, sent as an SDES NOTE; nil if there is none
}

// Append appends a compound packet to b: the sender report, and an SDES with the CNAME by which receivers group tracks
// (RFC 3550 §6.1, §6.5). The CNAME and the note are truncated to 255 bytes.
func (r SenderReport) Append(b []byte, cname string) []byte {
	b = append(b, 0x80, typeSR, 0, 6)
	b = binary.BigEndian.AppendUint32(b, r.SSRC)
	b = binary.BigEndian.AppendUint64(b, NTP(r.Time))
	b = binary.BigEndian.AppendUint32(b, r.RTP)
	b = binary.BigEndian.AppendUint32(b, r.Packets)
	b = binary.BigEndian.AppendUint32(b, r.Octets)

	return appendSDES(b, r.SSRC, cname, r.Note)
}

// SDES item types (RFC 3550 §6.5).
const (
	itemEnd   = 0
	itemCNAME = 1
	itemNote  = 7
)

// appendSDES appends an SDES packet with one chunk. note may be nil.
func appendSDES(b []byte, ssrc uint32, cname string, note *string) []byte {
	at := len(b)
	b = append(b, 0x81, typeSDES, 0, 0)
	b = binary.BigEndian.AppendUint32(b, ssrc)
	item := func(kind byte, text string) {
		text = text[:min(len(text), 255)]
		b = append(append(b, kind, byte(len(text))), text...)
	}
	item(itemCNAME, cname)
	if note != nil {
		item(itemNote, *note)
	}
	b = append(b, itemEnd)
	for (len(b)-at)%4 != 0 {
		b = append(b, itemEnd)
	}
	b[at+3] = byte((len(b)-at)/4 - 1)
	return b
}

// SDESNote returns the NOTE item of a compound RTCP packet. ok is false if there is none.
func SDESNote(pkt []byte) (note string, ok bool) { return sdesItem(pkt, itemNote) }

// CNAME returns the canonical name in a compound RTCP packet, or "". Tracks with the same CNAME share a clock.
func CNAME(pkt []byte) string {
	name, _ := sdesItem(pkt, itemCNAME)
	return name
}

// sdesItem returns an item from the first SDES chunk of a compound packet.
func sdesItem(pkt []byte, item byte) (text string, ok bool) {
	for n := packetLen(pkt); n > 0; n = packetLen(pkt) {
		if pkt[1] == typeSDES && pkt[0]&31 > 0 {
			for b := pkt[8:n]; len(b) >= 2 && b[0] != itemEnd && len(b) >= 2+int(b[1]); b = b[2+int(b[1]):] {
				if b[0] == item {
					return strings.ToValidUTF8(string(b[2:2+int(b[1])]), ""), true
				}
			}
		}
		pkt = pkt[n:]
	}
	return "", false
}

// AppendBye appends an RTCP BYE packet for ssrc (RFC 3550 §6.6).
func AppendBye(b []byte, ssrc uint32) []byte {
	return binary.BigEndian.AppendUint32(append(b, 0x81, typeBye, 0, 1), ssrc)
}

// NTP returns t as a 64-bit NTP timestamp (RFC 3550 §4).
func NTP(t time.Time) uint64 {
	sec := uint64(t.Unix() + ntpEpoch)
	return sec<<32 | uint64(t.Nanosecond())<<32/1e9
}

// FromNTP is the inverse of NTP. It is exact to the nanosecond for times from 1968 to 2036.
func FromNTP(n uint64) time.Time {
	sec := int64(n>>32) - ntpEpoch
	ns := (n&0xffffffff*1e9 + 1<<31) >> 32
	return time.Unix(sec, int64(ns))
}
