// Runs etcd as `k3s server` does: in its own process, with the configuration file that k3s writes.
package main

import (
	"log"
	"os"
	"path/filepath"
	"syscall"

	"go.etcd.io/etcd/server/v3/embed"
)

const data = "/var/lib/rancher/k3s"

func main() {
	// `k3s` starts the program of this name in its data directory.
	if filepath.Base(os.Args[0]) == "k3s" && os.Getenv("_K3S_STARTED") == "" {
		os.Setenv("_K3S_STARTED", "1")
		log.Fatal(syscall.Exec(data+"/data/current/bin/k3s-server", os.Args, os.Environ()))
	}
	if err := os.Chdir(data + "/server"); err != nil {
		log.Fatal(err)
	}
	config, err := embed.ConfigFromFile(data + "/server/db/etcd/config")
	if err != nil {
		log.Fatal(err)
	}
	etcd, err := embed.StartEtcd(config)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(<-etcd.Err())
}
