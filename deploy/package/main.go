// Package builds deb and rpm packages from nfpm.yaml. Run it in the repository's root:
//
//	package FOLDER deb|rpm...
//
// It uses nfpm as a library, because the nfpm command takes long to compile. It is a separate module, because nothing
// else needs its dependencies.
package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format with nfpm
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: package FOLDER deb|rpm...")
		os.Exit(2)
	}
	for _, family := range os.Args[2:] {
		if err := write(os.Args[1], family); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", family, err)
			os.Exit(1)
		}
	}
}

func write(folder, family string) error {
	config, err := nfpm.ParseFile("deploy/package/nfpm.yaml")
	if err != nil {
		return err
	}
	info, err := config.Get(family)
	if err != nil {
		return err
	}
	info = nfpm.WithDefaults(info)
	packager, err := nfpm.Get(family)
	if err != nil {
		return err
	}
	info.Target = filepath.Join(folder, packager.ConventionalFileName(info))
	file, err := os.Create(info.Target)
	if err != nil {
		return err
	}
	if err := packager.Package(info, file); err != nil {
		os.Remove(info.Target) //nolint:errcheck // the first error matters more
		return err
	}
	fmt.Println(info.Target)
	return file.Close()
}
