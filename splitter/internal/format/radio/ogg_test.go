package radio

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
)

// An opusSource is a PacketReader of 20 ms Opus packets, whose sizes cross the lacing boundaries.
type opusSource struct{ mp3Source }

func opusPacket(n int) []byte { return append([]byte{0xfc}, bytes.Repeat([]byte{byte(n)}, n%600)...) }

func (s *opusSource) Packet() ([]byte, int) {
	if s.sent == s.available {
		return nil, 0
	}
	s.sent++
	return append([]byte{0x80, 96, byte(s.sent >> 8), byte(s.sent), 11: 0}, opusPacket(s.sent)...), 0
}

// Each title has a logical stream with headers, valid pages and granule positions, and an end.
func TestOggChain(t *testing.T) {
	session, err := sdp.Parse([]byte("m=audio 0 RTP/AVP 96\r\na=rtpmap:96 opus/48000/2\r\n"))
	proxytest.Must(t, err)
	s := &opusSource{}
	p, err := newFed(s, session.Media, Formats[".opus"])
	proxytest.Must(t, err)
	x := p.tail
	for _, s.title = range []string{"One", "", "Three"} {
		for s.available += 1000; p.Work(1000); {
		}
	}
	var b []byte
	for ; x.After() != nil; x = x.After() {
		if next := x.After(); next.Title != x.Title {
			b = append(b, next.Header...)
		}
		b = append(b, x.After().Bytes...)
	}

	var events []string
	var serial, sequence uint32
	packets, samples, le := 0, 0, binary.LittleEndian
	for len(b) > 0 {
		if b[5] == oggFirstPage {
			serial, sequence, samples = serial+1, 0, 0
		}
		size, packet := 27+int(b[26]), []byte(nil)
		for _, n := range b[27:size] {
			packet, size = append(packet, b[size:][:n]...), size+int(n)
			switch {
			case n == 255:
				continue
			case packet[0] == 'O':
				events = append(events, fmt.Sprintf("%s%s", packet[:8], packet[min(len(packet), 24):]))
			default:
				if packets, samples = packets+1, samples+960; !bytes.Equal(packet, opusPacket(packets)) {
					t.Fatalf("packet %d differs", packets)
				}
			}
			packet = nil
		}
		if b[5] == oggLastPage {
			events = append(events, "end")
		}
		if serial == 1 && sequence == 0 {
			serial = le.Uint32(b[14:])
		}
		if le.Uint64(b[6:]) != uint64(samples) || le.Uint32(b[14:]) != serial || le.Uint32(b[18:]) != sequence ||
			le.Uint32(b[22:]) != pageCRC(b[:size]) {
			t.Fatalf("page %d after %d samples starts with % x", sequence, samples, b[:27])
		}
		b, sequence = b[size:], sequence+1
	}
	want := []string{
		"OpusHead", "OpusTagsTITLE=One", "end", "OpusHead", "OpusTags", "end", "OpusHead", "OpusTagsTITLE=Three",
	}
	if !slices.Equal(events, want) || packets < 2800 {
		t.Errorf("%d packets and %q, want %q", packets, events, want)
	}
}

// pageCRC computes the checksum of a page bit by bit.
func pageCRC(page []byte) (crc uint32) {
	for _, b := range slices.Concat(page[:22], make([]byte, 4), page[26:]) {
		crc ^= uint32(b) << 24
		for range 8 {
			if crc&(1<<31) != 0 {
				crc = crc<<1 ^ 0x04c11db7
			} else {
				crc <<= 1
			}
		}
	}
	return crc
}

func TestOggHeaderOfSurroundOpus(t *testing.T) {
	session := proxytest.ParseSDP(t, "m=audio 0 RTP/AVP 96\r\na=rtpmap:96 multiopus/48000/3\r\n"+
		"a=fmtp:96 num_streams=2;coupled_streams=1;channel_mapping=0,2,1\r\n")
	p, err := newFed(&opusSource{}, session.Media, Formats[".opus"])
	proxytest.Must(t, err)
	const want = "OpusHead\x01\x03\x38\x01\x80\xbb\x00\x00\x00\x00\x01\x02\x01\x00\x02\x01"
	if !bytes.Contains(p.ogg.header, []byte(want)) {
		t.Errorf("the header is %q", p.ogg.header)
	}
}
