package frames

import (
	"bytes"
	"encoding/binary"
	"testing"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// If the last packets of a frame are lost, as when the source dies, the frame keeps only its complete NAL units.
func TestIncompleteNALIsDropped(t *testing.T) {
	f := func(encoding string, header ...byte) {
		t.Helper()
		m := &sdp.Media{Type: "video"}
		m.Encoding = encoding
		v := NewVideoDepacketizer(m)
		v.params, v.On = &VideoParams{Codec: v.codec}, true
		whole := append(bytes.Clone(header), 0x80, 1, 2, 3)
		broken := append(bytes.Clone(header), bytes.Repeat([]byte{0x41}, 300)...)
		w := &Packetizer{Type: 96, Most: 100}
		var got [][]byte
		take := func(pkt []byte) {
			if p := v.Depacketize(pkt); p != nil {
				got = append(got, bytes.Clone(p.Data))
			}
		}
		w.WriteNAL(v.codec, whole, 0, false, take)
		w.WriteNAL(v.codec, broken, 0, true, func(pkt []byte) {
			if !rtp.Marker(pkt) {
				take(pkt)
			}
		})
		w.WriteNAL(v.codec, whole, 3600, true, take)
		want := append(binary.BigEndian.AppendUint32(nil, uint32(len(whole))), whole...)
		if len(got) != 1 || !bytes.Equal(got[0], want) {
			t.Errorf("%s: frames %.20x, want %x alone", encoding, got, want)
		}
	}
	f("H264", 0x41)
	f("H265", 1<<1, 1)
}
