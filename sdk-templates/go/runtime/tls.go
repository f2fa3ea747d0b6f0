// TLS setup, trusted CAs, and explanations of certificate errors.

package qwerq

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
)

const (
	// Address prefix that enables TLS.
	tlsScheme = "qwerqs://"
	// Environment variable that names the default PEM file of trusted CAs.
	tlsCASetting = "QWERQ_TLS_CA"
)

// WithTLS enables TLS for all connections, as a qwerqs:// address does. If config is nil or has no
// RootCAs, the client trusts the CAs in the file named by QWERQ_TLS_CA, or the system's CAs if that
// variable is not set.
func WithTLS(config *tls.Config) DialOption {
	return func(s *settings) {
		if config == nil {
			config = &tls.Config{}
		}
		s.tls = config
	}
}

// addAddresses adds a comma-separated list. One TLS address enables TLS for all connections,
// including redirects.
func (s *settings) addAddresses(list string) {
	for _, address := range addressesOf(list) {
		if bare, ok := strings.CutPrefix(address, tlsScheme); ok {
			address = strings.TrimSuffix(bare, "/")
			if s.tls == nil {
				s.tls = &tls.Config{}
			}
		}
		s.addresses = append(s.addresses, address)
	}
}

// overTLS performs the TLS handshake. It rereads the CA file each time, so rotation needs no
// restart.
func overTLS(ctx context.Context, conn net.Conn, address string, config *tls.Config) (net.Conn, error) {
	config = config.Clone()
	if config.ServerName == "" {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		config.ServerName = host
	}
	if file := os.Getenv(tlsCASetting); config.RootCAs == nil && file != "" {
		var err error
		if config.RootCAs, err = readCAs(file); err != nil {
			return nil, fmt.Errorf("%s: %w", tlsCASetting, err)
		}
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, explained(err, config.ServerName)
	}
	return secure, nil
}

// readCAs reads the certificates of a PEM file, except those in # comments.
func readCAs(file string) (*x509.CertPool, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	text := regexp.MustCompile(`(?m)^\x{feff}?[ \t]*#.*`).ReplaceAllString(string(data), "")
	blocks := regexp.MustCompile(`-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----`).FindAllString(text, -1)
	if len(blocks) == 0 || strings.Contains(text, "\x00") {
		return nil, fmt.Errorf("%s has no certificate (-----BEGIN CERTIFICATE-----), or is not in UTF-8", file)
	}
	// Given the whole file, AppendCertsFromPEM would skip a damaged certificate.
	pool := x509.NewCertPool()
	for _, block := range blocks {
		if !pool.AppendCertsFromPEM([]byte(block)) || strings.Count(text, "CERTIFICATE--") != 2*len(blocks) {
			return nil, fmt.Errorf("%s has a damaged or unsupported certificate", file)
		}
	}
	return pool, nil
}

// explained adds the server name and a remedy to a TLS error.
func explained(err error, name string) error {
	var (
		plain   tls.RecordHeaderError
		unknown x509.UnknownAuthorityError
		invalid x509.CertificateInvalidError
		foreign x509.HostnameError
	)
	remedy := ""
	switch {
	case errors.As(err, &plain):
		return fmt.Errorf("the server does not speak TLS (%w); start the broker with --tls-cert, or connect without qwerqs://", err)
	case errors.As(err, &unknown):
		remedy = "put the path of the certificate authority's PEM file in " + tlsCASetting
	case errors.As(err, &foreign):
		remedy = "connect to a name that it has, or set ServerName with WithTLS"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		remedy = "renew it where the broker runs, or correct the clock of this machine"
	default:
		return err
	}
	return fmt.Errorf("the certificate presented by %s is refused: %w; %s", name, err, remedy)
}
