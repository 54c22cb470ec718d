// Package install runs the commands of the README, and the installation steps of the manual.
package install
