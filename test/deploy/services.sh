#!/bin/sh
# services.sh
#	External services for the deployment tests: a certificate authority and an S3 object store.  To be
#	sourced.

# issue_certificate NAME SUBJECT_ALT_NAMES: writes NAME.crt and NAME.key, and ca.crt if it is missing, to the current directory.
issue_certificate()
{
	file=$1 names=$2
	set -- -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90
	[ -e ca.crt ] || openssl req "$@" -subj /CN=authority -keyout ca.key -out ca.crt
	openssl req "$@" -subj /CN=server -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false -addext "subjectAltName=$names" \
		-keyout "$file.key" -out "$file.crt"
}

# presents_certificate ADDRESS FILE [PORT]: succeeds if the server at the address presents this certificate.
presents_certificate()
{
	[ "$(openssl s_client -starttls postgres -connect "$1:${3:-5432}" </dev/null | openssl x509 -noout -serial)" = "$(openssl x509 -in "$2" -noout -serial)" ]
}

# The variables of the manual's pgbackrest.conf.
export S3_ENDPOINT=10.0.0.254:9000 S3_REGION=us-east-1 S3_BUCKET=backups S3_KEY=tester S3_SECRET=only-for-this-test

# start_object_store PROGRAM: starts MinIO with its files in ./s3.  $S3_ENDPOINT must be a local address.
start_object_store()
{
	mkdir -p "s3/data/$S3_BUCKET"
	issue_certificate s3/public "DNS:${S3_ENDPOINT%:*},IP:${S3_ENDPOINT%:*}"
	mv s3/public.key s3/private.key
	MINIO_ROOT_USER=$S3_KEY MINIO_ROOT_PASSWORD=$S3_SECRET MINIO_BROWSER=off MINIO_UPDATE=off HOME=$PWD/s3 \
		setsid "$1" server --address $S3_ENDPOINT --certs-dir s3 s3/data >s3/log 2>&1 </dev/null &
	wait_until 60 'the object store listens' grep API: s3/log
}
