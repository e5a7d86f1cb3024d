package front

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"weir/proxy/sys/osfile"
)

// An acmeDir is the directory with the ACME account's key and the certificates, in the format of autocert.DirCache. A
// certificate's file is named after its host, and has the ECDSA key and then the chain, in PEM.
type acmeDir string

const (
	accountKeyFile = "acme_account+key"
	// challengeSuffix marks the certificate for a pending challenge. It is a file because the CA may reach another
	// process, as during an upgrade.
	challengeSuffix = "+token"
)

func (d acmeDir) path(file string) string { return filepath.Join(string(d), file) }

func (d acmeDir) load(file string) (*tls.Certificate, error) {
	cert, err := loadKeyPair(d.path(file), d.path(file))
	if err != nil {
		return nil, err
	}
	return &cert, nil
}

func (d acmeDir) save(file string, cert *tls.Certificate) error {
	key, ok := cert.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return fmt.Errorf("the key for %s is not an ECDSA key", file)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
	for _, der := range cert.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	if err := osfile.MkdirAll(string(d)); err != nil {
		return err
	}
	return osfile.WriteFile(d.path(file), fmt.Sprint(d.path(file), rand.Uint32()), text)
}

func (d acmeDir) remove(file string) {
	os.Remove(d.path(file)) //nolint:errcheck // a leftover does no harm
}

// accountKey returns the key of the ACME account, which it creates if there is none.
func (d acmeDir) accountKey() (crypto.Signer, error) {
	text, err := os.ReadFile(d.path(accountKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		key, err := newACMEKey()
		if err != nil {
			return nil, err
		}
		return key, d.save(accountKeyFile, &tls.Certificate{PrivateKey: key})
	}
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s has no key; delete it to create a new account", d.path(accountKeyFile))
	}
	return x509.ParseECPrivateKey(block.Bytes)
}

// removeTempFiles deletes the copies of the private keys of host and of the account that a crash has left behind. Each
// is named after its file and a random number.
func (d acmeDir) removeTempFiles(host string) {
	files, _ := os.ReadDir(string(d)) // the directory need not exist yet
	for _, f := range files {
		entry := strings.TrimRight(f.Name(), "0123456789")
		owner, _, _ := strings.Cut(entry, "+")
		if entry != f.Name() && (entry == accountKeyFile || owner == host) {
			d.remove(f.Name())
		}
	}
}
