"""Runs moto's server, which stands in for AWS, and talks to it as AWS's own tools do: moto.py ENDPOINT COMMAND.

serve           runs the server
prepare         makes a hosted zone and two users, and has every later request authorised; prints ids and keys
records ZONE    prints the record sets
"""

import json
import os
import sys
import urllib.request

import boto3

endpoint, command, *rest = sys.argv[1:]


def client(service):
    key = os.environ.get("KEY_ID", "none"), os.environ.get("KEY", "none")
    return boto3.client(service, endpoint_url=endpoint, region_name="us-east-1",
                        aws_access_key_id=key[0], aws_secret_access_key=key[1])


def weighted(rtype, identifier, weight, value):
    return {"Name": "shop.example.org.", "Type": rtype, "SetIdentifier": identifier, "Weight": weight,
            "TTL": 30, "ResourceRecords": [{"Value": value}]}


def prepare():
    route53, iam = client("route53"), client("iam")
    zone = route53.create_hosted_zone(Name="example.org.", CallerReference="test")["HostedZone"]["Id"]
    zone = zone.removeprefix("/hostedzone/")
    sets = [
        {"Name": "www.example.org.", "Type": "A", "TTL": 300, "ResourceRecords": [{"Value": "192.0.2.10"}]},
        {"Name": "mail.example.org.", "Type": "MX", "TTL": 300, "ResourceRecords": [{"Value": "10 mx.example."}]},
        weighted("A", "eu", 100, "192.0.2.20"),
        weighted("A", "us", 0, "198.51.100.20"),
        weighted("AAAA", "eu", 100, "2001:db8:1::20"),
        weighted("AAAA", "us", 0, "2001:db8:2::20"),
    ]
    changes = [{"Action": "UPSERT", "ResourceRecordSet": each} for each in sets]
    route53.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": changes})
    users = {}
    for user, actions in {
        "changes": ["route53:ListResourceRecordSets", "route53:ChangeResourceRecordSets", "route53:GetChange"],
        "reads": ["route53:ListResourceRecordSets"],
    }.items():
        iam.create_user(UserName=user)
        statement = {"Effect": "Allow", "Action": actions, "Resource": "*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        iam.put_user_policy(UserName=user, PolicyName="dns", PolicyDocument=policy)
        key = iam.create_access_key(UserName=user)["AccessKey"]
        users[user] = [key["AccessKeyId"], key["SecretAccessKey"]]
    # A form, which is the default, would hide the number from moto.
    kind = {"Content-Type": "text/plain"}
    urllib.request.urlopen(urllib.request.Request(endpoint + "/moto-api/reset-auth", b"0", kind)).read()
    return {"zone": zone, **users}


def records(zone):
    pages = client("route53").get_paginator("list_resource_record_sets").paginate(HostedZoneId=zone)
    return [each for page in pages for each in page["ResourceRecordSets"]]


def serve():
    from moto.iam.access_control import IAMRequest
    from moto.server import main

    create = IAMRequest._create_aws_request

    def create_without_data(request):
        # moto treats the parameters of a GET as its body, and would refuse the signatures of AWS's own tools.
        request._data = None
        return create(request)

    IAMRequest._create_aws_request = create_without_data
    host, port = endpoint.removeprefix("http://").split(":")
    main(["-H", host, "-p", port])


if command == "serve":
    sys.exit(serve())
print(json.dumps({"prepare": prepare, "records": records}[command](*rest)))
