package harness

import (
	"os/exec"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// PublishBeeps sends a stream that has a flash and a beep of 1 kHz in the first half of every second. output has the
// options of ffmpeg from the audio codec to the URL.
func PublishBeeps(t testing.TB, output string) *proxytest.Process {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	const input = "-v error -nostdin -re -f lavfi -i color=white:64x64:50,drawbox=t=fill:enable='gte(mod(n,50),25)' " +
		"-re -f lavfi -i sine=1000:r=48000:samples_per_frame=960,volume=0:enable='gte(mod(n,50),25)' " +
		"-c:v libx264 -preset ultrafast -tune zerolatency -g 50 -pix_fmt yuv420p -c:a "
	return proxytest.Start(t, exec.Command("ffmpeg", strings.Fields(input+output)...))
}
