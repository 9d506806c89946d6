"""What every layer needs: verdicts and finding codes, messages, and local files."""
