package main

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// build returns an archive for two architectures, whose binaries hold the architecture's name and date from modified.
func build(t *testing.T, modified time.Time) []byte {
	t.Chdir(t.TempDir())
	for _, arch := range []string{"amd64", "arm64"} {
		must(0, os.WriteFile(arch, []byte(arch), 0o600))
		must(0, os.Chtimes(arch, modified, modified))
	}
	must(0, os.WriteFile("NOTICE", []byte("a license"), 0o600))
	out := filepath.Join("dist", "image.tar")
	must(0, run(out, "localhost/weir:v1", []string{"amd64=amd64", "arm64=arm64"}, "./NOTICE"))
	return must(os.ReadFile(out))
}

// unpack adds the files of a tar archive to files.
func unpack(t *testing.T, archive io.Reader, files map[string][]byte) {
	for r := tar.NewReader(archive); ; {
		header, err := r.Next()
		if err == io.EOF {
			return
		}
		if must(header, err).ModTime.Unix() != 0 {
			t.Errorf("%s has the time %v", header.Name, header.ModTime)
		}
		files[header.Name] = must(io.ReadAll(r))
	}
}

func TestArchiveIsReproducible(t *testing.T) {
	if !bytes.Equal(build(t, time.Unix(1e9, 0)), build(t, time.Now())) {
		t.Error("two builds differ")
	}
}

func TestArchiveHasAnImagePerArchitecture(t *testing.T) {
	files := map[string][]byte{}
	unpack(t, bytes.NewReader(build(t, time.Now())), files)
	blob := func(d v1.Descriptor) io.Reader { return bytes.NewReader(files["blobs/sha256/"+d.Digest.Hex]) }
	top := must(v1.ParseIndexManifest(bytes.NewReader(files["index.json"])))
	images := must(v1.ParseIndexManifest(blob(top.Manifests[0]))).Manifests
	if len(images) != 2 {
		t.Fatalf("%d images, want 2", len(images))
	}
	for _, image := range images {
		arch, manifest := image.Platform.Architecture, must(v1.ParseManifest(blob(image)))
		config := must(v1.ParseConfigFile(blob(manifest.Config)))
		if config.Architecture != arch || config.Config.User != "65532:65532" {
			t.Errorf("%s has the configuration %s", arch, must(json.Marshal(config)))
		}
		root := map[string][]byte{}
		for _, d := range manifest.Layers {
			layer := must(tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(blob(d)), nil }))
			unpack(t, must(layer.Uncompressed()), root)
		}
		if string(root["weir"]) != arch {
			t.Errorf("%s has the binary of %q", arch, root["weir"])
		}
		if got := root["usr/share/doc/weir/NOTICE"]; string(got) != "a license" {
			t.Errorf("%s has the notice %q", arch, got)
		}
		if !x509.NewCertPool().AppendCertsFromPEM(root["etc/ssl/certs/ca-certificates.crt"]) {
			t.Errorf("%s has no CA certificates", arch)
		}
	}
}

func TestBadArguments(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ name, binary, want string }{
		{"weir:v1+dirty", "amd64=weir", "tag can only contain"},
		{"weir:v1", "weir", "not ARCH=BINARY"},
		{"weir:v1", "arm64=missing", "build for arm64: open missing"},
	} {
		if err := run("image.tar", c.name, []string{c.binary}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: got %v, want %q", c.name, c.binary, err, c.want)
		}
	}
}
