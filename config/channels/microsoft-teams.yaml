# A channel for Microsoft Teams. Copy it into pointsman.yaml, and save the URL of the Teams webhook in teams.url.
channels:
  teams:
    webhook:
      url: {file: teams.url}
      subscribe: health
      body:
        type: message
        attachments:
          - contentType: application/vnd.microsoft.card.adaptive
            content:
              type: AdaptiveCard
              version: "1.2"
              body:
                # A TextBlock would read the message as Markdown, and so change commands and names.
                - type: RichTextBlock
                  inlines:
                    - {type: TextRun, text: "${text}"}
