package livetest

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/jpeg"
	"testing"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpmjpeg"

	"weir/proxy/proxytest"
)

// JPEGFrame returns the RTP/JPEG packets of the nth frame of a stream at 10 fps, in which each frame differs. The first
// payload has two quantization tables.
func JPEGFrame(t testing.TB, n int) (packets [][]byte) {
	picture := image.NewRGBA(image.Rect(0, 0, 64, 48))
	for i := range picture.Pix {
		picture.Pix[i] = byte(i*i/7 + 10*n)
	}
	var file bytes.Buffer
	proxytest.Must(t, jpeg.Encode(&file, picture, nil))
	encoder := rtpmjpeg.Encoder{SSRC: new(uint32(1)), InitialSequenceNumber: new(uint16(100 * n)), PayloadMaxSize: 400}
	proxytest.Must(t, encoder.Init())
	all, err := encoder.Encode(file.Bytes())
	proxytest.Must(t, err)
	for _, p := range all {
		b, err := p.Marshal()
		proxytest.Must(t, err)
		binary.BigEndian.PutUint32(b[4:], uint32(9000*n))
		packets = append(packets, b)
	}
	return packets
}
