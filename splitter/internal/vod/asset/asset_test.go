package asset

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
)

// clip returns a 20 s MP4 with B-frames, AAC and a keyframe every 2 s. It is encoded once for all tests.
var clip = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "weir-film-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	at := filepath.Join(dir, "clip.mp4")
	out, err := exec.Command("ffmpeg", "-nostdin", "-v", "error", "-f", "lavfi", "-i", "testsrc2=s=96x64:r=25:d=20",
		"-f", "lavfi", "-i", "sine=r=44100:d=20",
		"-c:v", "libx264", "-preset", "ultrafast", "-bf", "2", "-g", "50", "-sc_threshold", "0", "-c:a", "aac",
		at).CombinedOutput()
	if err != nil {
		return nil, errors.New(string(out))
	}
	return os.ReadFile(at)
})
