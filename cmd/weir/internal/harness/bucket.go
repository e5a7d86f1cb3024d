package harness

import (
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// The keys of a Bucket, which may read, list and write.
const BucketKey, BucketSecret = "KEY", "SECRET"

// A Bucket is the private S3 bucket "films" of a SeaweedFS server.
type Bucket struct {
	URL     string // without the keys
	t       testing.TB
	wrapper []string
}

// StartBucket runs SeaweedFS at addr until the test ends. wrapper precedes its commands, as "ip netns exec NAME" does.
func StartBucket(t testing.TB, addr string, wrapper ...string) *Bucket {
	t.Helper()
	proxytest.Need(t, "weed", "")
	proxytest.Need(t, "curl", "curl")
	b := &Bucket{"http://" + addr + "/films", t, wrapper}
	users := fmt.Appendf(nil, `{"identities": [{"name": "edge", "actions": ["Admin"],
		"credentials": [{"accessKey": %q, "secretKey": %q}]}]}`, BucketKey, BucketSecret)
	host, port, _ := net.SplitHostPort(addr)
	args := []string{
		"weed", "-logtostderr", "server", "-dir", t.TempDir(), "-ip", host, "-ip.bind", host, "-master.peers=none",
		"-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0",
		"-s3", "-s3.port", port, "-s3.port.iceberg=0", "-s3.config", proxytest.File(t, "users.json", users),
	}
	// Its Unix sockets are named after these ports, so they must differ between servers on any address.
	for _, name := range []string{
		"-master.port", "-master.port.grpc", "-volume.port", "-volume.port.grpc", "-filer.port", "-filer.port.grpc",
		"-s3.port.grpc",
	} {
		args = append(args, name, portNotIn(t, args))
	}
	server := proxytest.Start(t, b.command(args...))
	t.Cleanup(server.Kill)
	proxytest.WaitFor(t, "SeaweedFS has a bucket", func() bool {
		return server.HasExited() || b.curl("-X", "PUT", b.URL).Run() == nil
	})
	if server.HasExited() {
		t.Fatal(Tail(server.Output()))
	}
	return b
}

func portNotIn(t testing.TB, taken []string) string {
	for {
		if _, port, _ := net.SplitHostPort(proxytest.ClosedAddr(t)); !slices.Contains(taken, port) {
			return port
		}
	}
}

// URLWithKeys returns the URL of the bucket as -origin and -vod take it, without options.
func (b *Bucket) URLWithKeys() string {
	return strings.Replace(b.URL, "//", "//"+BucketKey+":"+BucketSecret+"@", 1)
}

// Put uploads a file under an escaped key. It waits for the volume server, which starts beside the S3 gateway.
func (b *Bucket) Put(key, file string) {
	b.t.Helper()
	proxytest.WaitFor(b.t, "SeaweedFS stores "+key, func() bool {
		return b.curl("-T", file, b.URL+"/"+key).Run() == nil
	})
}

// AllowAnonymous lets clients without keys read objects, though not list them.
func (b *Bucket) AllowAnonymous() {
	b.t.Helper()
	const policy = `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
		"Action": ["s3:GetObject"], "Resource": "arn:aws:s3:::films/*"}]}`
	proxytest.Must(b.t, b.curl("-X", "PUT", "--json", policy, b.URL+"?policy=").Run())
}

func (b *Bucket) curl(args ...string) *exec.Cmd {
	return b.command(append([]string{
		"curl", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3",
		"--user", BucketKey + ":" + BucketSecret, "--header", "X-Amz-Content-Sha256: UNSIGNED-PAYLOAD",
	}, args...)...)
}

func (b *Bucket) command(args ...string) *exec.Cmd {
	args = slices.Concat(b.wrapper, args)
	return exec.Command(args[0], args[1:]...)
}
