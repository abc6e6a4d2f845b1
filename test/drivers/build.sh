#!/bin/sh
# Compiles the clients, in this folder, with the libraries of Debian's packages.
set -eu
javac -cp /usr/share/java/HikariCP.jar Jdbc.java
GO111MODULE=off GOPATH=/usr/share/gocode CGO_ENABLED=0 go build -o go-client client.go
