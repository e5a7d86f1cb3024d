//go:build e2e

package muxtest

import (
	"bytes"
	"encoding/binary"
	"os/exec"
	"strings"
	"testing"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpav1"
	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpvp9"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/av1"
	pion "github.com/pion/rtp"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
)

func runFFmpeg(t *testing.T, input []byte, args string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command("ffmpeg", strings.Fields("-v error -threads 1 "+args+" -")...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		t.Fatalf("ffmpeg %s: %v\n%s", args, err, &stderr)
	}
	return out
}

// ffmpeg decodes the same pictures from Weir's MP4 as from libaom's and libvpx's own output.
func TestAV1AndVP9WithFFmpeg(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	f := func(encoding, encoder, codecs string, packetize func(frame []byte) ([]*pion.Packet, error)) {
		t.Helper()
		const frames, decode = 31, "-i - -fps_mode passthrough -frames:v 30 -f rawvideo"
		ivf := runFFmpeg(t, nil, "-f lavfi -i testsrc2=s=96x64:r=5 -frames:v 31 -g 5 -keyint_min 5 -cpu-used 8 -c:v "+
			encoder+" -f ivf")
		c := cliptest.Clip{Media: describe(t, track{kind: "video", rtpmap: encoding + "/90000", fmtp: "x=y"})}
		c.First = []uint32{0}
		for n, rest := 0, ivf[32:]; n < frames; n++ {
			size := binary.LittleEndian.Uint32(rest)
			packets, err := packetize(rest[12:][:size])
			proxytest.Must(t, err)
			if isKey := rtp.CodecOf(encoding).IsKey(packets[0].Payload); isKey != (n%5 == 0) {
				t.Errorf("%s: IsKey is %v for frame %d", encoding, isKey, n)
			}
			for _, p := range packets {
				p.Timestamp = uint32(18000 * n)
				raw, err := p.Marshal()
				proxytest.Must(t, err)
				c.Packets = append(c.Packets, cliptest.Packet{At: float64(n) / 5, Raw: raw})
			}
			rest = rest[12+size:]
		}
		file, head := mp4File(t, c)
		if head.Codecs != codecs || head.Width != 96 || head.Height != 64 {
			t.Errorf("%s is described as %s in %dx%d", encoding, head.Codecs, head.Width, head.Height)
		}
		if !bytes.Equal(runFFmpeg(t, file, decode), runFFmpeg(t, ivf, decode)) {
			t.Errorf("%s: the pictures differ", encoding)
		}
		checkHLS(t, c)
		checkDASH(t, c)
	}
	aom := rtpav1.Encoder{PayloadType: 96, PayloadMaxSize: 300}
	vpx := rtpvp9.Encoder{PayloadType: 96, PayloadMaxSize: 300}
	proxytest.Must(t, aom.Init())
	proxytest.Must(t, vpx.Init())
	f("VP9", "libvpx-vp9 -pix_fmt yuv420p", "vp09.00.10.08", vpx.Encode)
	f("AV1", "libaom-av1 -pix_fmt yuv420p10le -aom-params timing-info=model", "av01.0.00M.10",
		func(frame []byte) ([]*pion.Packet, error) {
			var obus av1.Bitstream
			proxytest.Must(t, obus.Unmarshal(frame))
			return aom.Encode(obus)
		})
}
