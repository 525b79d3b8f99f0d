# A restore with the operator's own secrets.
existingSecret: own
tls: { existingSecret: own-tls }
restore: { from: "s3://backups/quorate" }
