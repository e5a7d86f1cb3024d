// Image writes Weir's container image as an OCI archive, without a container engine:
//
//	image -o FILE -name NAME:TAG [-doc FILE]... ARCH=BINARY...
//
// The image holds the static binary, Mozilla's CA certificates, an unprivileged user and the files of -doc. The same
// arguments and files give the same bytes: all times are zero, and the certificates come from a module, not from the
// host. It is a separate module, because nothing else needs its dependencies.
package main

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// docDir is where the deb and rpm packages have their licenses too.
const docDir = "usr/share/doc/weir/"

func main() {
	out := flag.String("o", "", "`file` to write")
	reference := flag.String("name", "", "`name:tag` under which container engines import the image")
	var docs []string
	flag.Func("doc", "`file` to put in /"+docDir+", such as a license; repeatable", func(path string) error {
		docs = append(docs, path)
		return nil
	})
	flag.Parse()
	if *out == "" || *reference == "" || flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: image -o FILE -name NAME:TAG [-doc FILE]... ARCH=BINARY...")
		os.Exit(2)
	}
	if err := run(*out, *reference, flag.Args(), docs...); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func run(out, reference string, binaries []string, docs ...string) error {
	tag, err := name.NewTag(reference)
	if err != nil {
		return err
	}
	base := baseFiles()
	for _, path := range docs {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		base = append(base, file{name: docDir + filepath.Base(path), mode: 0o644, data: data})
	}
	var index v1.ImageIndex = empty.Index
	for _, arg := range binaries {
		arch, binary, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("%q is not ARCH=BINARY", arg)
		}
		image, err := newImage(arch, binary, tag.TagStr(), base)
		if err != nil {
			return fmt.Errorf("build for %s: %w", arch, err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add:        image,
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}},
		})
	}
	if err := writeArchive(out, index, tag); err != nil {
		return fmt.Errorf("write %s: %w", out, err)
	}
	digest, err := index.Digest()
	if err != nil {
		return err
	}
	fmt.Printf("%s: %s@%s\n", out, reference, digest)
	return nil
}

// newImage returns the image of one architecture. The binary has a layer of its own, so that versions share the other.
func newImage(arch, binary, version string, base []file) (v1.Image, error) {
	program, err := os.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: arch, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint:   []string{"/weir"},
			Env:          []string{"PATH=/"},
			User:         "65532:65532", // numeric, so that the kubelet can verify runAsNonRoot
			StopSignal:   "SIGTERM",
			ExposedPorts: map[string]struct{}{"8554/tcp": {}, "8080/tcp": {}, "9090/tcp": {}},
			Labels: map[string]string{
				"org.opencontainers.image.title":    "Weir",
				"org.opencontainers.image.version":  version,
				"org.opencontainers.image.licenses": "MIT",
			},
		},
	})
	if err != nil {
		return nil, err
	}
	for _, files := range [][]file{base, {{name: "weir", mode: 0o755, data: program}}} {
		layer, err := newLayer(files)
		if err != nil {
			return nil, err
		}
		if image, err = mutate.AppendLayers(image, layer); err != nil {
			return nil, err
		}
	}
	return mutate.ConfigMediaType(mutate.MediaType(image, types.OCIManifestSchema1), types.OCIConfigJSON), nil
}

// baseFiles returns the root file system without the binary. The user is the one of the Dockerfile's base image.
func baseFiles() []file {
	return []file{
		{name: "etc/", mode: 0o755},
		{name: "etc/group", mode: 0o644, data: []byte("root:x:0:\nnonroot:x:65532:\n")},
		{name: "etc/passwd", mode: 0o644, data: []byte("root:x:0:0::/:\nnonroot:x:65532:65532::/home/nonroot:\n")},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: certificates()},
		{name: "home/", mode: 0o755},
		{name: "home/nonroot/", mode: 0o700, owner: 65532},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/", mode: 0o755},
		{name: "usr/share/", mode: 0o755},
		{name: "usr/share/doc/", mode: 0o755},
		{name: docDir, mode: 0o755},
	}
}

// certificates returns Mozilla's roots as PEM. It omits those that are trusted only with a constraint, such as a
// distrust date, which PEM cannot express.
func certificates() (all []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}

func newLayer(files []file) (v1.Layer, error) {
	archive, err := pack(files)
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive)), nil }
	return tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
}

// writeArchive writes index as a tar file of an OCI image layout.
func writeArchive(out string, index v1.ImageIndex, tag name.Tag) error {
	dir, err := os.MkdirTemp("", "image")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	err = path.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": tag.TagStr(),
		"io.containerd.image.name":          tag.String(),
	}))
	if err != nil {
		return err
	}
	files, err := readFiles(os.DirFS(dir))
	if err != nil {
		return err
	}
	archive, err := pack(files)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		return err
	}
	return os.WriteFile(out, archive, 0o644)
}

// A file is an entry of a tar archive. The name of a directory ends in a slash.
type file struct {
	name  string
	mode  int64
	owner int
	data  []byte
}

// readFiles returns the regular files of dir in lexical order, without their times, modes and owners.
func readFiles(dir fs.FS) (files []file, err error) {
	err = fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(dir, path)
		files = append(files, file{name: path, mode: 0o644, data: data})
		return err
	})
	return files, err
}

// pack returns files as a tar archive.
func pack(files []file) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range files {
		err := w.WriteHeader(&tar.Header{
			Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.data)),
		})
		if _, writeErr := w.Write(f.data); err != nil || writeErr != nil {
			return nil, errors.Join(err, writeErr)
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}
