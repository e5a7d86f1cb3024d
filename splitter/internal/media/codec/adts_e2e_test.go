//go:build e2e

package codec

import (
	"bytes"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// encodeADTS returns the ADTS frames of half a second of tones, noise and clicks, which use all of AAC's coding tools.
func encodeADTS(t *testing.T, rate, args string) (all [][]byte) {
	t.Helper()
	const signal = "sin(2000*t)*0.4+random(0)*(0.01+0.5*lt(mod(t,0.17),0.01))|sin(2000*t)*0.3+random(1)*t"
	b, err := exec.Command("ffmpeg", strings.Fields(
		"-v error -f lavfi -i aevalsrc='"+signal+"':d=0.5:s="+rate+" "+args+" -f adts -")...).Output()
	proxytest.Must(t, err)
	for len(b) > 0 {
		_, _, size := ParseADTS(b)
		all, b = append(all, b[:size]), b[size:]
	}
	return all
}

func TestSplitFindsEveryRawDataBlock(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	for rate, args := range map[string]string{
		"96000": "-b:a 500k", "64000": "-b:a 48k", "48000": "-af aformat=channel_layouts=5.1(side)", "44100": "",
		"32000": "-b:a 256k -cutoff 16000", "24000": "-profile:a aac_main", "16000": "-ac 1", "8000": "-ac 6",
	} {
		var a ADTSConfig
		for i, group := range slices.Collect(slices.Chunk(encodeADTS(t, rate, args), 3)) {
			blocks := a.Split(nil, joinADTS(group, i%2 == 1))
			if !slices.EqualFunc(blocks, group, func(b, f []byte) bool { return bytes.Equal(b, f[ADTSHeaderLen:]) }) {
				t.Errorf("%s Hz %s: ADTS frame %d is split wrongly", rate, args, i)
			}
		}
	}
}

// ffmpeg writes the program_config_element only into the first frame.
func TestProgramConfigElement(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	frames := encodeADTS(t, "48000", "-af aformat=channel_layouts=5.1(side)")
	var first, late, rewritten ADTSConfig
	first.Split(nil, frames[0])
	raw := late.Split(nil, frames[5])[0]
	rewritten.Split(nil, first.AppendFrame(nil, raw))
	parsed, ok := ADTSOf(first.Config())
	if !first.HasPCE() || first.Channels() != 6 || late.Channels() != 6 || rewritten != first ||
		!ok || parsed != first {
		t.Errorf("first frame %+v, late one %+v, rewritten %+v, from its config %+v", first, late, rewritten, parsed)
	}
	if size, elements := first.scanBlock(first.Silence()); size != len(first.Silence()) || elements.channels() != 6 {
		t.Errorf("silence has %d bytes and %d channels", size, elements.channels())
	}
}
