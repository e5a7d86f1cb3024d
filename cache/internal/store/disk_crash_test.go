//go:build e2e

package store

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"go.uber.org/zap"
)

// crashDir is the environment variable that passes the cache directory to the child process.
const crashDir = "WEIR_TEST_DISK_CRASH"

// writeUntilKilled is the child process of TestDiskCrash. It writes chunks, and prints each acknowledged one.
func writeUntilKilled(t *testing.T, dir string) {
	d, err := OpenDisk(DiskOptions{
		Dir: dir, Limit: 4 << 30, Policy: "2q", Log: zap.NewNop(), New: newTestRecord, Hash: xxhash.Sum64String,
		Gone: func(MetadataRecord, int) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	go d.Run(context.Background(), func(MetadataRecord, int) {}) //nolint:errcheck // runs until the process is killed
	fmt.Println("ready")
	acks := make(chan string, 100)
	go crashPut(d, acks)
	for s := range acks {
		fmt.Println(s)
	}
}

func crashPut(d *Disk, acks chan<- string) {
	slots := make(chan struct{}, 16)
	for {
		m := diskMetaOf(newDiskID())
		for n := range 1 + rand.IntN(4) {
			slots <- struct{}{}
			d.put(chunkWriteRequest{m, n, diskBodyOf(m.ID, n)}, func(ok bool) {
				if ok {
					acks <- fmt.Sprintf("%x %d", m.ID, n)
				}
				<-slots
			})
		}
		changed := *m
		changed.Header = http.Header{"X-Long": {strings.Repeat("x", rand.IntN(5000))}}
		d.Update(&changed)
	}
}

// A process that is killed at any moment leaves no torn file, and loses no acknowledged chunk.
func TestDiskCrash(t *testing.T) {
	if dir := os.Getenv(crashDir); dir != "" {
		writeUntilKilled(t, dir)
	}
	t.Parallel()
	dir := t.TempDir()
	acknowledged := map[chunkFileID]bool{}
	for n := range 6 {
		crash(t, dir, 5*n, acknowledged)
	}
	r := startDisk(t, DiskOptions{Dir: dir, Limit: 4 << 30})
	b := make([]byte, 1<<20)
	for c, m := range r.found {
		got, err := r.Read(c.id, c.n, b)
		if err != nil || !bytes.Equal(b[:got], diskBodyOf(c.id, c.n)) {
			t.Errorf("read %v: %d bytes, %v", c, got, err)
		}
		if m.ID != c.id || m.Key != diskMetaOf(c.id).Key {
			t.Errorf("found %v with the meta of %q", c, m.Key)
		}
	}
	for c := range acknowledged {
		if r.found[c] == nil {
			t.Errorf("%v was on the disk and is not there", c)
		}
	}
	for _, f := range dirFiles(t, dir) {
		if strings.HasSuffix(f, tempSuffix) {
			t.Errorf("%s was left", f)
		}
	}
	if n := r.Failures(); n > 0 {
		t.Errorf("%d failures", n)
	}
	t.Logf("%d chunks were acknowledged, %d found", len(acknowledged), len(r.found))
	if len(acknowledged) < 20 {
		t.Error("too few for a test")
	}
}

// crash starts the child process, and kills it at a random time once it has acknowledged after chunks. It adds all that
// the child acknowledged to the map.
func crash(t *testing.T, dir string, after int, acknowledged map[chunkFileID]bool) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestDiskCrash$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), crashDir+"="+dir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait() //nolint:errcheck // the child was killed
	lines := bufio.NewReader(out)
	for first := ""; first != "ready\n"; {
		if first, err = lines.ReadString('\n'); err != nil {
			t.Fatalf("the child process: %v", err)
		}
	}
	for n := 0; ; n++ {
		if n == after {
			kill := time.AfterFunc(time.Duration(rand.Int64N(int64(20*time.Millisecond))),
				func() { cmd.Process.Kill() }) //nolint:errcheck // the child is still running
			defer kill.Stop()
		}
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		hex, n, _ := strings.Cut(strings.TrimSpace(line), " ")
		id, err1 := strconv.ParseUint(hex, 16, 64)
		chunk, err2 := strconv.Atoi(n)
		if err1 != nil || err2 != nil {
			t.Errorf("the child process printed %q", line)
			continue
		}
		acknowledged[chunkFileID{id, chunk}] = true
	}
}
